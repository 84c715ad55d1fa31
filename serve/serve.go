// Package serve is an HTTP server for trained models, with OpenAI's API for inference and fine-tuning, and a web UI
// (docs/guides/serving.md).
//
// # How
//
// routes.go has every route, with the role that it needs. The handlers only translate: package serve/models opens the models, serve/jobs
// trains, and both do that through the root package. Package serve/page has the pages.
//
// # Failure
//
// A refused request changes nothing, and gets an error object as at OpenAI. What a client sends is bounded, and so is every queue.
//
// # Who decides
//
// The operator: which models there are, and with keys who may do what (access.go).
package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"carillon"
	"carillon/cluster/client"
	"carillon/internal/durable"
	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/serve/jobs"
	"carillon/serve/keys"
	"carillon/serve/models"
	"carillon/serve/page"
)

// Config describes a server.
type Config struct {
	Listen      string             // host:port
	Dir         string             // for uploads, jobs and keys
	Models      []carillon.Adapter // that are served and can be fine-tuned, besides the base models of runs among them
	Cluster     *client.Client     // nil: jobs run on this machine
	Certificate *tls.Certificate   // nil: plain HTTP, only on loopback

	MaxPromptTokens int   // 0: DefaultMaxPromptTokens
	PlanMemory      int64 // the memory limit for reading the data of a job; 0: a quarter of the machine's memory
}

// DefaultMaxPromptTokens limits prompts, because the memory for one grows with the square of its length.
const DefaultMaxPromptTokens = 2048

// Errors of Listen, for errors.Is. A server on another address than loopback needs both.
var (
	ErrNeedsTLS = errors.New("needs a certificate")
	ErrNeedsKey = errors.New("needs an API key")
)

// Server is a server that listens.
type Server struct {
	env      carillon.Env
	listener net.Listener
	scheme   string
	loopback bool
	lock     *flock.Flock
	keys     keys.File
	models   *models.Catalog
	jobs     *jobs.Queue
	pages    *page.Pages
}

// maxConnections bounds the memory of clients that wait or are slow. Further ones wait to be accepted.
const maxConnections = 512

// Listen checks the configuration, fetches the models, and opens the port. Call Serve next.
func Listen(ctx context.Context, env carillon.Env, c Config) (s *Server, err error) {
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return nil, err
	}
	s = &Server{env: env, keys: keys.File{Dir: c.Dir}, lock: flock.New(filepath.Join(c.Dir, "lock"))}
	if err := s.listen(c); err != nil {
		return nil, err
	}
	if err := s.open(ctx, c); err != nil {
		return nil, errors.Join(err, s.listener.Close(), s.lock.Close())
	}
	return s, nil
}

func (s *Server) listen(c Config) error {
	address, err := net.ResolveTCPAddr("tcp", c.Listen)
	if err != nil {
		return job.BadInput(fmt.Errorf("%w; expected host:port, such as 127.0.0.1:8000", err))
	}
	all, err := s.keys.List()
	s.loopback = address.IP.IsLoopback()
	switch {
	case err != nil:
		return err
	case !s.loopback && c.Certificate == nil:
		return job.BadInput(fmt.Errorf("%s is not on loopback, so the server %w", c.Listen, ErrNeedsTLS))
	case !s.loopback && !slices.ContainsFunc(all, func(k keys.Key) bool { return !k.Revoked }):
		return job.BadInput(fmt.Errorf("%s is not on loopback, so the server %w, and %s has none", c.Listen, ErrNeedsKey, c.Dir))
	}
	l, err := net.ListenTCP("tcp", address)
	if err != nil {
		return err
	}
	s.listener, s.scheme = netutil.LimitListener(l, maxConnections), "http"
	if c.Certificate != nil {
		s.listener = tls.NewListener(s.listener, &tls.Config{Certificates: []tls.Certificate{*c.Certificate}})
		s.scheme = "https"
	}
	return nil
}

func (s *Server) open(ctx context.Context, c Config) error {
	if err := durable.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	locked, err := s.lock.TryLock()
	if err != nil {
		return err
	}
	if !locked {
		return job.BadInput(fmt.Errorf("another server is using %s; give each server its own folder", c.Dir))
	}
	if s.models, err = models.New(ctx, s.env, c.Models, cmp.Or(c.MaxPromptTokens, DefaultMaxPromptTokens)); err != nil {
		return err
	}
	s.jobs, err = jobs.Open(jobs.Config{
		Dir: c.Dir, Env: s.env, Models: s.models, Cluster: c.Cluster, PlanMemory: cmp.Or(c.PlanMemory, hostmemory.Total()/4),
	})
	s.pages = page.New(s.jobs)
	return err
}

// URL returns the server's address, with the machine's name if it listens on all. That of the API has /v1 after it.
func (s *Server) URL() string {
	address := s.listener.Addr().(*net.TCPAddr)
	if host, err := os.Hostname(); err == nil && address.IP.IsUnspecified() {
		return s.scheme + "://" + net.JoinHostPort(host, strconv.Itoa(address.Port))
	}
	return s.scheme + "://" + address.String()
}

// Serve answers requests and trains jobs until ctx ends. It then saves a job that runs on this machine, and returns nil.
func (s *Server) Serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	web := &http.Server{
		Handler: s.handler(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: log.New(s.env, "", 0),
	}
	defer context.AfterFunc(ctx, func() { _ = web.Close() })() // Serve has its errors
	g.Go(func() error { return s.jobs.Work(ctx) })
	g.Go(func() error {
		if err := web.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	return errors.Join(g.Wait(), s.models.Close(), s.lock.Close())
}
