package cluster

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
)

// largeJobGuide is the page whose commands TestLargeJobGuide runs.
const largeJobGuide = "docs/guides/large-job.md"

// The test types the guide's commands as they stand, and logs what they print, from where the page takes its outputs. Meanwhile
// one host gets a preemption notice, another replaces it, and a third loses power.
func TestLargeJobGuide(t *testing.T) {
	if *minio == "" {
		t.Skip("with -minio only (make e2e SUITE=guide)")
	}

	r := newRental(t)
	r.hostEnv = "HTTPS_PROXY=" + r.startProxy()
	r.env = append(r.env, r.hostEnv)
	r.switchOn("h1", "h2", "h3")
	r.list("h1 role=coordinator", "h2", "h3")
	env := r.guideEnv()

	page, err := os.ReadFile(filepath.Join(root, largeJobGuide))
	if err != nil {
		t.Fatal(err)
	}

	var transcript strings.Builder
	for i, match := range regexp.MustCompile(`(?m)^    (carillon .*)`).FindAllStringSubmatch(string(page), -1) {
		command := match[1]
		r.job = r.hosts["laptop"].run(t, fmt.Sprint("command", i), env, nil, "sh", "-c", `cd "$0" && exec `+command, r.dir)
		if strings.HasSuffix(command, "--resume") {
			r.loseGuideHosts()
		}

		testtool.Poll(t, time.Second, 20*time.Minute, command, func() bool { return r.job.ended(0) })
		r.awaitExit(0)

		t.Logf("$ %s\n%s", command, r.job.text())
		transcript.WriteString(r.job.text())
	}

	hashes := regexp.MustCompile(`sha256 [0-9a-f]{64}`).FindAllString(string(page), -1)
	for _, want := range append(hashes, "h3 leaves", "h4 joins", "h2 is lost", "h5 joins", "the weights have the run's hash") {
		if !strings.Contains(transcript.String(), want) {
			t.Errorf("no command has printed %q", want)
		}
	}
	r.checkClean()
}

// startProxy starts the proxy through which the machines reach the Hugging Face Hub, and returns its address.
func (r *rental) startProxy() string {
	if err := r.hosts["laptop"].net.connect("", fmt.Sprintf("crl%d", os.Getpid()), here); err != nil {
		r.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", fmt.Sprint(subnet, here, ":0"))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { listener.Close() })

	go func() { _ = http.Serve(listener, http.HandlerFunc(tunnel)) }()
	return "http://" + listener.Addr().String()
}

// tunnel answers a CONNECT request (RFC 9110, section 9.3.6).
func tunnel(w http.ResponseWriter, request *http.Request) {
	server, err := net.Dial("tcp", request.Host)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer server.Close()

	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer client.Close()

	fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() { _, _ = io.Copy(client, server) }()
	_, _ = io.Copy(server, client)
}

// guideEnv gives the laptop what a reader has: the recipes, the program, a configured ssh, and a bucket.
func (r *rental) guideEnv() []string {
	recipes, err := filepath.Abs(filepath.Join(root, "recipes"))
	if err != nil {
		r.t.Fatal(err)
	}
	if err := os.Symlink(recipes, r.path("recipes")); err != nil {
		r.t.Fatal(err)
	}

	ssh, err := exec.LookPath("ssh")
	if err != nil {
		r.t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\nexec %s -F %s \"$@\"\n", ssh, r.path("ssh_config"))
	if err := os.WriteFile(r.path("ssh"), []byte(script), 0o755); err != nil {
		r.t.Fatal(err)
	}

	_, endpoint, _ := strings.Cut(r.store, "endpoint=")
	return append([]string{"PATH=" + r.dir + ":" + os.Getenv("PATH"), "AWS_ENDPOINT_URL=" + endpoint}, r.env...)
}

func (r *rental) loseGuideHosts() {
	r.await("a few steps", func() bool {
		m, _ := r.lastStep()
		return m.Step >= 4
	})
	r.notify("h3")
	r.awaitStepOn(1)
	r.switchOff("h3")

	r.switchOn("h4")
	r.list("h1 role=coordinator", "h2", "h4")
	r.awaitStepOn(2)

	r.switchOff("h2")
	r.awaitStepOn(1)
	r.switchOn("h5")
	r.list("h1 role=coordinator", "h4", "h5")
	r.awaitStepOn(2)
}
