package serve

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
)

// startOnXLA starts a server that batches requests.
func startOnXLA(t *testing.T, models ...carillon.NamedModel) *testServer {
	if be := backendtest.XLA(t); !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}
	return startIn(t, carillon.Env{Backend: backend.CPU, Offline: true}, Config{Models: models})
}

// stalled is a client that reads nothing until resume is closed.
type stalled struct {
	*httptest.ResponseRecorder
	begun, resume chan struct{}
}

func (c stalled) WriteHeader(status int) {
	close(c.begun)
	c.ResponseRecorder.WriteHeader(status)
}

func (c stalled) Write(b []byte) (int, error) {
	<-c.resume
	return c.ResponseRecorder.Write(b)
}

// The first request has to compile its steps, so the others arrive while it runs. They use two adapters, and it never reads.
func TestConcurrentRequestsKeepTheirAnswers_XLA_Race(t *testing.T) {
	s := startOnXLA(t, newAdapters(t, 2)...)
	ask := func(i int) string {
		const body = `{"model": "%d", "prompt": "%s", "max_tokens": %d, "temperature": %d, "seed": 1, "logprobs": 2}`
		return fmt.Sprint(s.ok("POST /v1/completions", body, i/8, strings.Repeat("q ", 1+i), 8+i, i%2).at("choices"))
	}

	var first, others sync.WaitGroup
	client := stalled{ResponseRecorder: httptest.NewRecorder(), begun: make(chan struct{}), resume: make(chan struct{})}
	first.Go(func() {
		s.handler().ServeHTTP(client, s.request("POST /v1/completions", `{"model": "0", "prompt": "a", "max_tokens": 60, "stream": true}`))
	})
	<-client.begun

	together := make([]string, 12)
	for i := range together {
		others.Go(func() { together[i] = ask(i) })
	}
	others.Wait()

	close(client.resume)
	first.Wait()
	if text := client.Body.String(); !strings.HasSuffix(text, "data: [DONE]\n\n") {
		t.Errorf("the stalled client has got %s", text)
	}

	for i, got := range together {
		if alone := ask(i); got != alone || !strings.Contains(got, "token_logprobs") {
			t.Errorf("request %d: %s, and alone %s", i, got, alone)
		}
	}
}
