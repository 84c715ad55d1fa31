// Package serve is an HTTP server for trained models, with OpenAI's API for inference and fine-tuning, and a web UI
// (docs/guides/serving.md).
//
// routes.go lists every route with the role that it needs. The handlers only translate requests and responses:
// serve/internal/models opens the models, serve/internal/jobs trains them, and serve/internal/page renders the web UI.
// The operator chooses the models, and controls access with API keys.
//
// A refused request changes nothing, and gets an error object as at OpenAI. The size of requests and the length of
// every queue are limited. Connections, queues and the device are divided among the clients, so that no client can
// starve the others.
package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"carillon"
	"carillon/cluster/client"
	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/serve/internal/jobs"
	"carillon/serve/internal/models"
	"carillon/serve/internal/page"
	"carillon/serve/internal/quota"
	"carillon/serve/keys"
)

// DefaultDir is the usual Config.Dir.
const DefaultDir = "runs/" + models.ServerDir

// Config describes a server.
type Config struct {
	Listen string // host:port
	Dir    string // the directory for uploads, jobs and API keys

	// Models can be queried and fine-tuned. If one of them is a run, its base model is offered too.
	Models []carillon.NamedModel

	Cluster     *client.Client   // nil if jobs run on this machine
	Certificate *tls.Certificate // nil for plain HTTP, which is allowed only on loopback

	AllowedOrigins []string // origins of web pages that may use the API, such as http://localhost:3000
	AllowedHosts   []string // Host headers besides localhost that a server without API keys accepts

	// A limit of 0 selects the default.
	MaxPromptTokens int
	MaxNewTokens    int
	RequestTimeout  time.Duration // the time limit for an inference request, and for a job's preview
	JobMemory       int64         // bytes of memory for a job; by default, 60 % of the machine's memory
	JobDisk         int64         // bytes for the files of a job; by default, a quarter of the disk
	UploadDisk      int64         // bytes for all uploads; by default, a quarter of the disk
}

// These are the defaults of Config. Prompts are limited because the memory for attention grows with the square of their
// length.
const (
	DefaultMaxPromptTokens = 4096
	DefaultMaxNewTokens    = 2048
	DefaultRequestTimeout  = 10 * time.Minute
)

func (c *Config) setDefaults() {
	c.MaxPromptTokens = cmp.Or(c.MaxPromptTokens, DefaultMaxPromptTokens)
	c.MaxNewTokens = cmp.Or(c.MaxNewTokens, DefaultMaxNewTokens)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, DefaultRequestTimeout)
	c.JobMemory = cmp.Or(c.JobMemory, hostmemory.Total()/10*6)
	c.JobDisk = cmp.Or(c.JobDisk, diskspace.Total(c.Dir)/4)
	c.UploadDisk = cmp.Or(c.UploadDisk, diskspace.Total(c.Dir)/4, math.MaxInt64)
}

// Listen wraps these errors if the address is not on loopback, and the server lacks a certificate or an API key.
var (
	ErrNeedsTLS = errors.New("needs a certificate")
	ErrNeedsKey = errors.New("needs an API key")
)

// ErrDirInUse is in the chain of Listen's error if a running server has locked Config.Dir.
var ErrDirInUse = errors.New("another server keeps its files and jobs in this directory")

// Server serves models and trains jobs. Create it with Listen.
type Server struct {
	env      carillon.Env
	listener net.Listener
	scheme   string
	config   Config
	lock     *flock.Flock
	access   *access
	monitor  *monitor
	models   *models.Catalog
	jobs     *jobs.Service
	pages    *page.Pages

	connections   connections
	requests      *quota.Slots
	modelRequests *quota.Slots
	handling      sync.RWMutex // read-locked by each request, so that Serve can wait for them
}

// Listen checks the configuration, fetches the models, and opens the port. Call Serve next.
func Listen(ctx context.Context, env carillon.Env, c Config) (s *Server, err error) {
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return nil, err
	}
	c.setDefaults()

	s = &Server{
		env:           env,
		config:        c,
		lock:          flock.New(filepath.Join(c.Dir, "lock")),
		connections:   connections{open: map[net.Conn]*connection{}},
		requests:      quota.NewSlots("requests", maxRequests),
		modelRequests: quota.NewSlots("requests for models", maxModelRequests),
	}
	if s.access, err = newAccess(c); err != nil {
		return nil, err
	}

	if err := s.listen(c); err != nil {
		return nil, err
	}
	if err := s.open(ctx, c); err != nil {
		return nil, errors.Join(err, s.listener.Close(), s.lock.Close())
	}
	return s, nil
}

// listen opens the port. An address that is not on loopback requires a certificate and an API key.
func (s *Server) listen(c Config) error {
	address, err := net.ResolveTCPAddr("tcp", c.Listen)
	if err != nil {
		return job.BadInput(fmt.Errorf("%w; expected host:port, such as 127.0.0.1:8000", err))
	}
	s.access.loopback = address.IP.IsLoopback()

	all, err := s.access.keys.List()
	if err != nil {
		return err
	}
	hasKey := slices.ContainsFunc(all, func(k keys.Key) bool { return !k.Revoked })

	if !s.access.loopback {
		if c.Certificate == nil {
			return job.BadInput(fmt.Errorf("%s is not on loopback, so the server %w", c.Listen, ErrNeedsTLS))
		}
		if !hasKey {
			return job.BadInput(fmt.Errorf("%s is not on loopback, so the server %w, and %s has none", c.Listen, ErrNeedsKey, c.Dir))
		}
	}

	l, err := net.ListenTCP("tcp", address)
	if err != nil {
		return err
	}

	s.listener = l
	s.scheme = "http"
	if c.Certificate != nil {
		s.listener = tls.NewListener(s.listener, &tls.Config{Certificates: []tls.Certificate{*c.Certificate}})
		s.scheme = "https"
	}
	return nil
}

// open locks the server's directory, locates the models, and reads the earlier files and jobs.
func (s *Server) open(ctx context.Context, c Config) error {
	if err := durable.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	locked, err := s.lock.TryLock()
	if err != nil {
		return err
	}
	if !locked {
		return job.BadInput(fmt.Errorf("%s: %w", c.Dir, ErrDirInUse))
	}

	if s.models, err = models.New(ctx, s.env, c.Models, c.MaxPromptTokens); err != nil {
		return err
	}
	s.jobs, err = jobs.Open(jobs.Config{
		Dir:            c.Dir,
		Env:            s.env,
		Models:         s.models,
		Cluster:        c.Cluster,
		JobMemory:      c.JobMemory,
		JobDisk:        c.JobDisk,
		UploadDisk:     c.UploadDisk,
		PreviewTimeout: c.RequestTimeout,
	})
	if err != nil {
		return err
	}

	s.pages = page.New(s.jobs)
	s.monitor = newMonitor(s.env, s.jobs.Queue)
	return nil
}

// URL returns the server's address, with the host name if it listens on all interfaces. The API is under /v1.
func (s *Server) URL() string {
	address := s.listener.Addr().(*net.TCPAddr)
	if host, err := os.Hostname(); err == nil && address.IP.IsUnspecified() {
		return s.scheme + "://" + net.JoinHostPort(host, strconv.Itoa(address.Port))
	}
	return s.scheme + "://" + address.String()
}

// Serve answers requests and trains jobs until ctx ends. It then waits for a locally running job to save a checkpoint,
// and returns nil.
func (s *Server) Serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	web := &http.Server{
		Handler:           s.handler(),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    64 << 10,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ErrorLog:          log.New(httpLog{env: s.env, limit: rate.NewLimiter(1, 20)}, "", 0),
		WriteTimeout:      stallTime,
		ConnContext:       s.connections.add,
		ConnState:         s.connections.onState,
	}
	stopClosing := context.AfterFunc(ctx, func() { _ = web.Close() })
	defer stopClosing()

	g.Go(func() error {
		s.jobs.Worker.Run(ctx)
		return nil
	})
	g.Go(func() error {
		if err := web.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	err := g.Wait()

	// Wait for the remaining requests, which end because their connections are closed.
	s.handling.Lock()
	defer s.handling.Unlock()
	return errors.Join(err, s.models.Close(), s.lock.Close())
}
