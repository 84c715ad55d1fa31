package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"carillon/cluster/daemon"
)

// visit is one request to a host. It runs beside the loop, so it has its own copy of what it needs.
type visit struct {
	hostState *hostState // only the loop may use it
	host      Host
	request   daemon.Request
	log       string // the local file for the daemon's log

	installs   bool // whether the program is copied first, unless it is there
	program    string
	foreground *foreground

	// These fields are the outcome.
	began  time.Time
	status daemon.Status
	err    error
}

// requestTimeout limits a request, but not the copying of the program. A daemon that does not exit takes most of it.
const requestTimeout = 45 * time.Second

func withRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, requestTimeout, fmt.Errorf("no answer within %v", requestTimeout))
}

func (l *loop) newVisit(m *hostState, action daemon.Action) *visit {
	return &visit{
		hostState: m,
		host:      m.Host,
		request: daemon.Request{
			Action:   action,
			Dir:      l.cfg.dirPrefix() + m.Machine,
			Instance: l.state.Instance,

			Credentials: l.cfg.Credentials,
		},
		log:        filepath.Join(l.cfg.LogDir, m.Machine+".log"),
		program:    m.Program,
		foreground: m.foreground,
		began:      time.Now(),
	}
}

// startVisit returns a visit that starts a host's daemon, unless it runs.
func (l *loop) startVisit(m *hostState) (*visit, error) {
	port := l.state.Port
	cfg := &daemon.Config{
		Machine:      m.Machine,
		Coordinators: l.state.addresses(),
		MaxWait:      l.state.MaxWait,
		Spot:         l.cfg.Spot,
		Env:          l.cfg.Env,
		Foreground:   l.cfg.Runner.NeedsForeground(),
	}

	if i := slices.IndexFunc(l.state.Coordinators, func(c voter) bool { return c.Machine == m.Machine }); i >= 0 {
		files, err := l.state.coordinatorFiles(m)
		if err != nil {
			return nil, err
		}
		cfg.Coordinator = &daemon.CoordinatorConfig{
			Listen:        m.Host.listenAddress(port, coordinatorPort),
			Advertise:     m.Host.publicAddress(port, coordinatorPort),
			AdvertiseRaft: m.Host.publicAddress(port, raftPort),
			Store:         l.cfg.Store,
			TLS:           files,
		}

		// Behind a NAT, a host often cannot reach its own public address.
		listenHost, _, _ := net.SplitHostPort(cfg.Coordinator.Listen)
		cfg.Coordinators[i] = net.JoinHostPort(cmp.Or(listenHost, "localhost"), strconv.Itoa(port))
	}

	if m.trains() {
		devices, err := m.Host.devices(l.cfg.Devices)
		if err != nil {
			return nil, err
		}
		token, err := l.state.issueToken()
		if err != nil {
			return nil, err
		}
		cfg.Node = &daemon.NodeConfig{
			Listen:        m.Host.listenAddress(port, nodePort),
			Advertise:     m.Host.publicAddress(port, nodePort),
			Token:         token,
			Devices:       devices,
			Offline:       l.cfg.Offline,
			AllowPrograms: l.cfg.AllowPrograms,
		}
	}

	v := l.newVisit(m, daemon.Start)
	v.request.Config = cfg
	return v, nil
}

// execute runs the visit, and records its outcome in v. It uses only those fields of l that never change.
func (l *loop) execute(ctx context.Context, v *visit) {
	if v.installs {
		program, err := l.cfg.installProgram(ctx, v.host, l.programs, l.progress)
		if err != nil {
			v.err = err
			return
		}
		v.program = program
		v.began = time.Now()
	}

	// A start that is abandoned could still reach its host after the request that removes the cluster.
	if v.request.Action == daemon.Start {
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := withRequestTimeout(ctx)
	defer cancel()

	switch action := v.request.Action; {
	case action == daemon.Start && v.request.Config.Foreground:
		var started *foreground
		v.status, started, v.err = startInForeground(ctx, l.cfg.Runner, v)
		v.foreground = cmp.Or(started, v.foreground)
	case action == daemon.Discard && v.foreground != nil:
		// Slurm starts no new step in a job that is ending.
		v.err = v.foreground.close(ctx)
	default:
		v.status, v.err = send(ctx, l.cfg.Runner, v)
	}

	if v.status.Log != "" {
		v.err = errors.Join(v.err, appendLog(v.log, v.status.Log))
	}
}

// executeAll sends an action to all hosts that have the program, and waits for them.
func (l *loop) executeAll(ctx context.Context, action daemon.Action) (visits []*visit) {
	var all sync.WaitGroup
	for _, m := range l.state.Hosts {
		if m.Program != "" {
			v := l.newVisit(m, action)
			visits = append(visits, v)
			all.Go(func() { l.execute(ctx, v) })
		}
	}

	all.Wait()
	return visits
}

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
}

func appendLog(path, text string) error {
	f, err := openLog(path)
	if err != nil {
		return err
	}

	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
