// Package spot reports a cloud's notice that it will interrupt this spot machine, so that the caller can save
// and leave in time.
//
// Each cloud has a metadata service that every machine can reach. AWS's is polled every two
// seconds, Azure's every second; Google's answers when something changes.
//
// If a service does not answer, Monitor tries again forever. Notices are best effort on every
// cloud, so nothing must depend on one.
package spot

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Cloud is the provider of this machine.
type Cloud string

// These are the values of Cloud, spelled as on the command line.
const (
	None   Cloud = "off" // not a supported cloud, or notices are turned off
	AWS    Cloud = "aws"
	Google Cloud = "gcp"
	Azure  Cloud = "azure"
)

// clouds are the supported clouds. To add one, write a file like aws.go, and add a row here.
var clouds = []struct {
	cloud Cloud
	// runs reports whether a machine runs in the cloud, judging by its firmware's DMI strings.
	runs func(firmware func(name string) string) bool
	// monitor calls notify for each notice, until ctx ends. Notices may repeat.
	monitor func(ctx context.Context, notify func(Notice))
}{
	{cloud: AWS, runs: runsOnAWS, monitor: monitorAWS},
	{cloud: Google, runs: runsOnGoogle, monitor: monitorGoogle},
	{cloud: Azure, runs: runsOnAzure, monitor: monitorAzure},
}

// ParseCloud parses a flag's value. For "auto" it detects the cloud from the machine's firmware.
func ParseCloud(text string) (Cloud, error) {
	for _, c := range clouds {
		if text == string(c.cloud) {
			return c.cloud, nil
		}
	}

	switch text {
	case "auto":
		return detect(), nil
	case string(None):
		return None, nil
	}
	return None, fmt.Errorf("%q is not one of %s", text, Names())
}

// Names lists what ParseCloud accepts.
func Names() string {
	names := "auto"
	for _, c := range clouds {
		names += ", " + string(c.cloud)
	}
	return names + ", " + string(None)
}

// Notice is a cloud's announcement about this machine.
type Notice struct {
	Cloud Cloud
	Event string    // the cloud's name for the event
	At    time.Time // when the event happens; zero if unknown
	Leave bool      // the machine will stop; otherwise it is at risk or will pause
}

// String returns the notice as a line for logs.
func (n Notice) String() string {
	text := fmt.Sprintf("%s: %s", n.Cloud, n.Event)
	if !n.At.IsZero() {
		text += " at " + n.At.UTC().Format("15:04:05 MST")
	}
	return text
}

// Monitor calls notify once for each different notice, until ctx ends. Calls do not overlap.
func Monitor(ctx context.Context, c Cloud, notify func(Notice)) {
	var mu sync.Mutex
	seen := map[Notice]bool{}
	once := func(n Notice) {
		mu.Lock()
		defer mu.Unlock()
		if !seen[n] && ctx.Err() == nil {
			seen[n] = true
			notify(n)
		}
	}

	for _, known := range clouds {
		if known.cloud == c {
			known.monitor(ctx, once)
		}
	}
}

// detect returns the cloud that the machine's firmware names. It uses no network.
func detect() Cloud { return detectFrom("/sys/class/dmi/id") }

func detectFrom(dir string) Cloud {
	firmware := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // A missing or unreadable file counts as empty.
		return strings.TrimSpace(string(b))
	}

	for _, c := range clouds {
		if c.runs(firmware) {
			return c.cloud
		}
	}
	return None
}

// pollInterval is the time between two requests. AWS announces an interruption two minutes
// ahead and recommends to poll every five seconds.
const pollInterval = 2 * time.Second

// poll calls request at once and then in every interval, until ctx ends.
func poll(ctx context.Context, interval time.Duration, request func()) {
	t := time.NewTicker(interval)
	defer t.Stop()

	for ctx.Err() == nil {
		request()
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
}

// metadataClient returns an HTTP client for a cloud's metadata service. It ignores http_proxy, because the service answers
// only the machine itself.
func metadataClient(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{}}
}
