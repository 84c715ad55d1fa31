package spot

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	azureEndpoint     = "http://169.254.169.254"
	azurePollInterval = time.Second
	// azureTimeout is long because the first request enables the scheduled events service, which can take minutes.
	azureTimeout = 150 * time.Second
	// maxAzureResponse limits the size of a response, in bytes.
	maxAzureResponse = 1 << 20
)

// azureEvents is the response of the scheduled events service.
// (Azure, "Scheduled Events for Linux VMs", version 2020-07-01.)
type azureEvents struct {
	Events []struct {
		EventType string   // Preempt, Terminate, Redeploy, Reboot or Freeze
		Resources []string // names of the affected machines
		NotBefore string   // RFC 1123; empty once the event has started
	}
}

// runsOnAzure looks for the asset tag that all Azure machines have.
func runsOnAzure(firmware func(name string) string) bool {
	return firmware("chassis_asset_tag") == "7783-7084-3265-9085-8269-3286-77"
}

// monitorAzure polls the events of this machine. A preemption is announced 30 seconds ahead.
func monitorAzure(ctx context.Context, notify func(Notice)) {
	monitorAzureAt(ctx, azureEndpoint, notify)
}

func monitorAzureAt(ctx context.Context, endpoint string, notify func(Notice)) {
	client := metadataClient(azureTimeout)
	name := ""

	poll(ctx, azurePollInterval, func() {
		if name == "" {
			body, err := readAzure(ctx, client, endpoint+"/metadata/instance/compute/name?api-version=2021-02-01&format=text")
			if err != nil {
				return
			}
			name = strings.TrimSpace(string(body))
		}
		if name == "" {
			return
		}

		body, err := readAzure(ctx, client, endpoint+"/metadata/scheduledevents?api-version=2020-07-01")
		if err != nil {
			return
		}
		var answer azureEvents
		if err := json.Unmarshal(body, &answer); err != nil {
			return
		}

		for _, e := range answer.Events {
			if slices.Contains(e.Resources, name) {
				at, _ := time.Parse(time.RFC1123, e.NotBefore) // The time is zero if the event has already started.
				notify(Notice{Cloud: Azure, Event: strings.ToLower(e.EventType), At: at, Leave: e.EventType != "Freeze"})
			}
		}
	})
}

func readAzure(ctx context.Context, client *http.Client, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Metadata", "true")

	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, resp.Status)
	}
	return io.ReadAll(io.LimitReader(resp.Body, maxAzureResponse))
}
