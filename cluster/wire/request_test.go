package wire

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/job"
)

func TestRequest(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	links[1].Handle("double", func(from job.NodeID, p []byte) ([]byte, error) {
		return append([]byte(from+":"), append(p, p...)...), nil
	})
	links[1].Handle("refuse", func(job.NodeID, []byte) ([]byte, error) { return nil, errors.New("step 7 is not here") })
	links[1].Handle("large", func(job.NodeID, []byte) ([]byte, error) { return make([]byte, 1<<20), nil })
	links[1].Handle("larger", func(job.NodeID, []byte) ([]byte, error) { return make([]byte, maxPayload), nil })

	for _, tt := range []struct{ verb, want, err string }{
		{"double", "n0:xx", ""},
		{"refuse", "", "request refuse from n1: step 7 is not here"},
		{"large", string(make([]byte, 1<<20)), ""},
		{"larger", "", "request it in pieces"},
		{"unknown", "", errNoHandler.Error()},
		{"two words", "", "expected a word"},
	} {
		got, err := links[0].Request(testtool.Context(t), peers[1], tt.verb, []byte("x"))
		wrongError := (err == nil) != (tt.err == "") || (err != nil && !strings.Contains(err.Error(), tt.err))
		if string(got) != tt.want || wrongError {
			t.Errorf("%s: got %.20q, %v; want %.20q, %q", tt.verb, got, err, tt.want, tt.err)
		}
	}
}

// tell writes a request and waits for no answer.
func tell(ctx context.Context, l *Links, to Peer, verb string, payload []byte) error {
	conn, err := l.requestLink(ctx, to, verb)
	if err != nil {
		return err
	}
	return conn.publish(ctx, requestSubject(l.cfg.Job, to.ID, verb, l.cfg.Self), "", payload)
}

func TestRequestReachesARestartedNode(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	echo := func(_ job.NodeID, p []byte) ([]byte, error) { return p, nil }
	links[1].Handle("echo", echo)
	if _, err := links[0].Request(testtool.Context(t), peers[1], "echo", nil); err != nil {
		t.Fatal(err)
	}

	links[1].Close()
	if _, err := links[0].Request(within(t, time.Second), peers[1], "echo", nil); err == nil {
		t.Error("a closed node answers")
	}

	restarted := open(t, "n1b")
	restarted.Handle("echo", echo)
	if _, err := links[0].Request(testtool.Context(t), Peer{"n1b", restarted.Addr()}, "echo", nil); err != nil {
		t.Error(err)
	}
}

func TestManyRequestsAtOnce(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	links[1].Handle("echo", func(_ job.NodeID, p []byte) ([]byte, error) { return p, nil })

	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			want := bytes.Repeat([]byte{byte(i)}, 1000)
			if got, err := links[0].Request(testtool.Context(t), peers[1], "echo", want); err != nil || !bytes.Equal(got, want) {
				t.Errorf("request %d: %v", i, err)
			}
		})
	}
	wg.Wait()

	links[0].mu.Lock()
	defer links[0].mu.Unlock()
	if n := len(links[0].requestLinks); n != 1 {
		t.Errorf("there are %d connections for requests, want 1", n)
	}
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	taken := strings.TrimPrefix(open(t, "first").Addr(), "nats://")
	for _, tt := range []struct{ listen, job, id, want string }{
		{"0.0.0.0:0", "j", "n", "not on loopback"},
		{"192.0.2.7:0", "j", "n", "needs a certificate"},
		{":0", "j", "n", "not on loopback"},
		{"127.0.0.1", "j", "n", "expected host:port"},
		{"127.0.0.1:http2", "j", "n", "is not a number"},
		{taken, "j", "n", "address already in use"},
		{"127.0.0.1:0", "j*1", "n", `job id "j*1"`},
		{"127.0.0.1:0", "j", "n 1", `node id "n 1"`},
		{"127.0.0.1:0", "j", "", `node id ""`},
	} {
		l, err := Open(Config{Job: job.ID(tt.job), Self: job.NodeID(tt.id), Listen: tt.listen, Log: quiet})
		if err == nil {
			l.Close()
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("listen %q, job %q, id %q: err = %v, want %q", tt.listen, tt.job, tt.id, err, tt.want)
		}
	}
}
