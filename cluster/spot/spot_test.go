package spot

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"carillon/internal/testtool"
)

// first returns the first notice that matches.
func first(t *testing.T, monitor func(ctx context.Context, notify func(Notice)), matches func(Notice) bool) Notice {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	got := make(chan Notice)
	done := make(chan struct{})
	go func() {
		defer close(done)
		monitor(ctx, func(n Notice) {
			select {
			case got <- n:
			case <-ctx.Done():
			}
		})
	}()
	defer func() {
		cancel()
		<-done
	}()

	for {
		select {
		case n := <-got:
			if matches(n) {
				return n
			}
		case <-ctx.Done():
			t.Fatal("no such notice arrived")
		}
	}
}

func leave(n Notice) bool   { return n.Leave }
func warning(n Notice) bool { return !n.Leave }

// TestAWS uses AWS's own mock of the service, which requires session tokens (IMDSv2).
func TestAWS(t *testing.T) {
	testtool.Long(t) // It builds the mock.

	program := testtool.Build(t, "github.com/aws/amazon-ec2-metadata-mock", "cmd/ec2-metadata-mock")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(l.Addr().String())
	l.Close()

	cmd := testtool.Command(t, program, "spot", "--action", "terminate", "--hostname", host, "--port", port, "--mock-delay-sec", "1",
		"--imdsv2", "--time", "2026-11-27T12:00:00Z")
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://"+net.JoinHostPort(host, port))

	monitor := func(ctx context.Context, notify func(Notice)) { Monitor(ctx, AWS, notify) }
	n := first(t, monitor, leave)
	if n.Event != "spot interruption (terminate)" || !n.At.Equal(time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC)) {
		t.Errorf("%+v", n)
	}
	if got := n.String(); got != "aws: spot interruption (terminate) at 12:00:00 UTC" {
		t.Errorf("%q", got)
	}
	if n := first(t, monitor, warning); !strings.Contains(n.Event, "rebalance") {
		t.Errorf("%+v", n)
	}
}

func TestAWSScaleIn(t *testing.T) {
	testtool.Long(t)
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/latest/meta-data/autoscaling/target-lifecycle-state":
			http.NotFound(w, r)
		case asked.Add(1) == 1:
			fmt.Fprint(w, "InService")
		default:
			fmt.Fprint(w, "Terminated")
		}
	}))
	defer server.Close()
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL)

	n := first(t, monitorAWS, leave)
	if asked.Load() < 2 {
		t.Errorf("a machine that is in service got the notice %v", n)
	}
}

// googleServer is a mock of the metadata server. It serves a value with its ETag, and a
// request that waits for a change gets the next value from the returned channel.
func googleServer(t *testing.T) (changes chan string) {
	changes = make(chan string, 1)
	ended := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Metadata-Flavor") != "Google":
			w.WriteHeader(http.StatusForbidden)
			return
		case r.URL.Path == "/computeMetadata/v1/instance/maintenance-event":
			w.Header().Set("ETag", "m")
			if r.FormValue("wait_for_change") == "true" {
				<-ended
			}
			fmt.Fprint(w, "NONE")
			return
		case r.FormValue("wait_for_change") != "true":
			w.Header().Set("ETag", "1")
			fmt.Fprint(w, "FALSE")
			return
		}

		if r.FormValue("last_etag") == "" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		select {
		case v := <-changes:
			w.Header().Set("ETag", "2")
			fmt.Fprint(w, v)
		case <-ended:
		}
	}))

	t.Cleanup(server.Close)
	t.Cleanup(func() { close(ended) })
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(server.URL, "http://"))
	return changes
}

func TestGoogle(t *testing.T) {
	changes := googleServer(t)
	changes <- "TRUE"
	n := first(t, func(ctx context.Context, notify func(Notice)) { Monitor(ctx, Google, notify) }, leave)
	if n.Event != "preempted" || n.Cloud != Google {
		t.Errorf("%+v", n)
	}
}

// Azure also lists events of other machines.
func TestAzure(t *testing.T) {
	var requests, names atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Metadata") != "true":
			w.WriteHeader(http.StatusBadRequest)
		case strings.HasSuffix(r.URL.Path, "/compute/name"):
			w.Header().Set("Content-Length", "4")
			fmt.Fprint(w, "vm")
			if names.Add(1) > 1 { // The first response is cut off.
				fmt.Fprint(w, "_1")
			}
		case requests.Add(1) == 1:
			fmt.Fprint(w, `{"DocumentIncarnation":1,"Events":[]}`)
		default:
			fmt.Fprint(w, `{"DocumentIncarnation":2,"Events":[
				{"EventId":"a","EventType":"Preempt","ResourceType":"VirtualMachine","Resources":["vm_0"],
				"EventStatus":"Scheduled","NotBefore":"Mon, 11 Apr 2026 22:26:58 GMT"},
				{"EventId":"b","EventType":"Freeze","Resources":["vm_1"],"NotBefore":""},
				{"EventId":"c","EventType":"Preempt","Resources":["vm_1"],"NotBefore":"Mon, 11 Apr 2026 22:27:58 GMT"}]}`)
		}
	}))
	t.Cleanup(server.Close)

	monitor := func(ctx context.Context, notify func(Notice)) { monitorAzureAt(ctx, server.URL, notify) }
	if n := first(t, monitor, leave); n.Event != "preempt" || n.At.Second() != 58 || n.At.Minute() != 27 {
		t.Errorf("%+v", n)
	}
	if n := first(t, monitor, warning); n.Event != "freeze" {
		t.Errorf("%+v", n)
	}
}

func TestWatchReportsANoticeOnce(t *testing.T) {
	testtool.Long(t)
	var requests atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "21600")
			fmt.Fprint(w, "token")
		case strings.HasSuffix(r.URL.Path, "instance-action"):
			if requests.Add(1) == 3 {
				cancel()
			}
			fmt.Fprint(w, `{"action":"stop","time":"2026-11-27T12:00:00Z"}`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL)

	notices := 0
	Monitor(ctx, AWS, func(Notice) { notices++ })
	if notices != 1 || requests.Load() < 3 {
		t.Errorf("%d notices after %d requests, want one after at least 3", notices, requests.Load())
	}
}

func TestDetect(t *testing.T) {
	for _, tt := range []struct {
		files map[string]string
		want  Cloud
	}{
		{map[string]string{"sys_vendor": "Amazon EC2\n"}, AWS},
		{map[string]string{"sys_vendor": "Xen\n", "product_version": "4.11.amazon\n"}, AWS},
		{map[string]string{"sys_vendor": "Google\n"}, Google},
		{map[string]string{"sys_vendor": "Microsoft Corporation\n", "chassis_asset_tag": "7783-7084-3265-9085-8269-3286-77\n"}, Azure},
		{map[string]string{"sys_vendor": "Microsoft Corporation\n"}, None}, // Hyper-V outside of Azure
		{nil, None},
	} {
		dir := t.TempDir()
		for name, text := range tt.files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := detectFrom(dir); got != tt.want {
			t.Errorf("%v: %s, want %s", tt.files, got, tt.want)
		}
	}
}

func TestParseCloud(t *testing.T) {
	for _, text := range []string{"auto", "aws", "gcp", "azure", "off"} {
		if _, err := ParseCloud(text); err != nil {
			t.Error(err)
		}
	}
	if _, err := ParseCloud("ibm"); err == nil || !strings.Contains(err.Error(), "auto, aws, gcp, azure, off") {
		t.Errorf("%v", err)
	}
}

// Go reads http_proxy only once in a process, so the test runs in a new one.
func TestNoticesBypassAProxy(t *testing.T) {
	if os.Getenv("http_proxy") != deadProxy {
		child := testtool.Command(t, os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "http_proxy="+deadProxy, "HTTP_PROXY="+deadProxy, "no_proxy=", "NO_PROXY=")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/latest/meta-data/autoscaling/target-lifecycle-state":
			fmt.Fprint(w, "Terminated")
		case "/computeMetadata/v1/instance/preempted":
			w.Header().Set("Metadata-Flavor", "Google")
			fmt.Fprint(w, "TRUE")
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()

	// Go exempts 127.0.0.1 from a proxy. The address 0.0.0.0 leads to this machine too, but is not exempt.
	address := strings.Replace(server.Listener.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://"+address)
	t.Setenv("GCE_METADATA_HOST", address)

	first(t, monitorAWS, leave)
	first(t, monitorGoogle, leave)
}

const deadProxy = "http://127.0.0.1:1"
