package serve

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/internal/timeslice"
	"carillon/predict"
	"carillon/serve/internal/quota"
	"carillon/serve/keys"
)

func TestStrangersCannotHoldTheConnections(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	s.key = must(s.access.keys.Create("owner", keys.Look))

	var last net.Conn
	for range maxConnections + 10 {
		last = must(net.Dial("tcp", s.listener.Addr().String()))
		defer last.Close()
	}
	s.ok("GET /v1/models", "")

	fmt.Fprint(last, "POST /v1/predict HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n")
	if text, _ := io.ReadAll(last); !strings.HasPrefix(string(text), "HTTP/1.1 401") {
		t.Errorf("%q, want a refusal without the body, and then the end of the connection", text)
	}
}

// One client's request pauses while a second client uses another adapter. Both get the answers that they get alone.
func TestALongRequestYieldsAndKeepsItsAnswer(t *testing.T) {
	t.Parallel()
	s := start(t, newAdapters(t, 2)...)
	want := s.answer("1")
	answered := make(chan string)

	must(0, s.models.Use(quota.WithClient(t.Context(), "other"), "0", func(ctx context.Context, m *predict.Model) error {
		config := carillon.GenerationConfig{MaxNewTokens: 40}
		alone := must(m.Generator().Complete(ctx, "q 1", config))

		go func() { answered <- s.answer("1") }()
		var got string
		config.OnText = func(int, string) {
			if got == "" {
				timeslice.Block(ctx, func() { got = <-answered })
			}
		}
		if shared := must(m.Generator().Complete(ctx, "q 1", config)); shared.Text != alone.Text || got != want {
			t.Errorf("%q and %q, want %q and %q", shared.Text, got, alone.Text, want)
		}

		go func() { answered <- s.answer("1") }()
		testtool.Until(t, "an answer", func() bool {
			must(0, timeslice.Yield(ctx))
			select {
			case <-answered:
				return true
			default:
				return false
			}
		})
		return nil
	}))
}

func TestOneClientGetsHalfOfTheQueue(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	const body = `{"model": "tiny", "prompt": "a", "max_tokens": 1}`

	for range maxModelRequests / 2 {
		must(s.modelRequests.Take(quota.WithClient(t.Context(), "127.0.0.1")))
	}
	s.refuses(s.do("POST /v1/completions", body), http.StatusTooManyRequests, "try again")

	s.key = must(s.access.keys.Create("other", keys.Look))
	s.ok("POST /v1/completions", body)
}

func TestARequestHasATimeLimit(t *testing.T) {
	t.Parallel()
	s := startWith(t, Config{Models: []carillon.NamedModel{newBase(t)}, RequestTimeout: 1})
	s.refuses(s.do("POST /v1/completions", `{"model": "tiny", "prompt": "a"}`), 408, "more than 1ns")
}

func TestTheOperatorSeesRefusalsAndJobs(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	s.key = must(s.access.keys.Create("ann", keys.Train))

	s.do("GET /v1/files/x", "")
	path := s.create("tiny", answers+"{oops\n", `"seed": 1`)
	if j := s.until(path, "failed"); j.at("carillon.created_by") != "ann" {
		t.Error(j.text)
	}

	metrics := s.ok("GET /metrics", "").text
	s.key = ""
	s.ok("GET /health", "")

	for _, want := range []string{
		`refused "GET /v1/files/x" from 127.0.0.1, key "ann": 404 file_not_found`, `the job is queued (key "ann")`, "the job has failed",
		`carillon_server_jobs{state="failed"} 1`, `carillon_server_requests_total{route="GET /v1/files/{id}",status="404"} 1`,
	} {
		if text := s.log() + metrics; !strings.Contains(text, want) {
			t.Errorf("no %s in %s", want, s.log())
		}
	}
}

func TestAnAllowedOriginAndHost(t *testing.T) {
	t.Parallel()
	const origin = "http://localhost:3000"
	s := startWith(t, Config{Models: []carillon.NamedModel{newBase(t)}, AllowedOrigins: []string{origin}, AllowedHosts: []string{"box"}})

	for method, want := range map[string]int{"OPTIONS": 204, "POST": 200} {
		r := s.request(method+" /v1/embeddings", `{"model": "tiny", "input": "a"}`)
		r.Host = "box:8000"
		r.Header.Set("Origin", origin)

		got := must(s.client.Do(r))
		got.Body.Close()
		if got.StatusCode != want || got.Header.Get("Access-Control-Allow-Origin") != origin {
			t.Errorf("%s: %d, %v", method, got.StatusCode, got.Header)
		}
	}
}
