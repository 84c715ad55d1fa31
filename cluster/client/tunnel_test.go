package client

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
)

// tunnel forwards connections to an address, each after a delay, as a cloud's port forwarding does. It returns its own address.
func tunnel(t *testing.T, to string, delay time.Duration) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var all sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		all.Wait()
	})

	all.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer near.Close()
				<-time.After(delay)
				far, err := net.Dial("tcp", to)
				if err != nil {
					return
				}
				all.Go(func() {
					defer far.Close()
					_, _ = io.Copy(far, near)
				})
				_, _ = io.Copy(near, far)
			})
		}
	})
	return l.Addr().String()
}

// A user reaches a coordinator under another address, through a tunnel that takes longer to open than a node would wait.
func TestThroughASlowTunnel(t *testing.T) {
	ca := pkitest.New(t)
	hub, err := wire.Serve(wire.HubConfig{
		Listen: "127.0.0.1:0", Identity: ca.Identity(t, "coordinator/c1"), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()
	hub.Handle(api.VerbCluster, func([]byte) ([]byte, error) { return []byte(`{"leader": "c1"}`), nil })

	c, err := Dial(tunnel(t, strings.TrimPrefix(hub.Addr(), "nats://"), 700*time.Millisecond), ca.Identity(t, "user/alice"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if s, err := c.Await(testtool.Context(t)); err != nil || s.Leader != "c1" {
		t.Errorf("%+v, %v", s, err)
	}
}
