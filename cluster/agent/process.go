package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"carillon/backend"
	"carillon/cluster/node"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/subprocess"
	"carillon/job"
)

// runNode runs a node as a child process, and waits until it exits. The child is asked to leave when s.Leave ends, and is
// killed when ctx ends.
func (a *agent) runNode(ctx context.Context, s NodeStart) error {
	spec, err := s.Job.DecodeSpec()
	if err != nil {
		return err
	}

	p, err := a.startNode(s, spec)
	if errors.Is(err, backend.ErrFlashAttention) {
		// The job asks for flash attention, which this device cannot run. Unlike other failures to start, that is not
		// reported as the machine's fault, because the device still works for other jobs.
		return err
	}
	if err != nil {
		return errcode.Wrap(errcode.MachineFault, err)
	}
	s.Started()

	stopLeave := context.AfterFunc(s.Leave, func() { _ = p.WriteStdin(node.LeaveRequest) }) // This fails only if the node has ended.
	defer stopLeave()
	stopKill := context.AfterFunc(ctx, func() { _ = p.Kill() })
	defer stopKill()
	<-p.Done()

	switch {
	case p.ExitStatus() == node.RestartStatus:
		return fmt.Errorf("%w (%w)", node.ErrRestart, p.ExitError())
	case p.Killed() && p.CrashMessage() == "":
		return errcode.New(errcode.Crashed, fmt.Sprintf("its node was killed (%v); the usual cause is running out of memory", p.Err()))
	case errors.Is(p.ExitError(), p.Err()): // The node has printed no error of its own.
		return errcode.Wrap(errcode.Crashed, p.ExitError())
	case p.Err() != nil:
		return p.ExitError()
	}
	return nil
}

// startNode chooses a device's backend, and starts its node.
func (a *agent) startNode(s NodeStart, spec job.Spec) (*subprocess.Process, error) {
	d := a.cfg.Devices[s.Device]
	opts := a.backendOptions(d)
	opts.Threads = cmp.Or(spec.CPUThreads, opts.Threads)
	opts.FlashAttention = spec.NeedsFlashAttention()
	opts.TryFlashAttention = spec.WantsFlashAttention(s.Job.DeviceSettings)
	choice, err := backend.Choose(s.Leave, opts)
	if err != nil {
		return nil, err
	}
	a.log.Info("backend", "device", d.Name, "why", choice.Why)
	if choice.FlashFailure != "" {
		a.log.Warn(backend.ErrFlashAttention.Error(), "device", d.Name, "why", choice.FlashFailure)
	}

	args, err := a.nodeArgs(s, choice)
	if err != nil {
		return nil, err
	}

	command := slices.Concat(a.cfg.Command, args)
	env := append(backend.MallocEnv(), d.Env...)
	return subprocess.Start(s.Name, command, env, a.out.withPrefix(s.Name))
}

// backendOptions returns the options that choose a device's backend.
func (a *agent) backendOptions(d Device) backend.Options {
	opts := a.cfg.Backend
	opts.Name = d.Backend
	opts.ProberEnv = d.Env
	opts.Threads = backend.ShareOfCores(len(a.cfg.Devices))
	opts.RequireXLA = true
	return opts
}

// nodeArgs returns a node's subcommand and flags. Each restart lists a different coordinator first, so that one
// faulty coordinator cannot make the node exit again and again.
func (a *agent) nodeArgs(s NodeStart, c backend.Choice) (_ []string, err error) {
	cfg := node.Config{
		Job:           s.Job.ID,
		Name:          s.Name,
		Coordinators:  rotated(a.coordinators(), s.Attempt),
		ViaHub:        a.cfg.ViaHub,
		Identity:      a.identity,
		Cache:         filepath.Join(a.cfg.Dir, "cache"),
		LocalNodes:    len(a.cfg.Devices),
		AllowPrograms: a.cfg.AllowPrograms,
	}
	if c.Kind == backend.CPU && len(a.cfg.Devices) > 1 {
		cfg.Weights = filepath.Join(a.cfg.Dir, "weights")
	}

	if !cfg.ViaHub {
		if cfg.Advertise, err = a.advertisedAddress(s.Device); err != nil {
			return nil, err
		}
		if cfg.Listen, err = a.listenAddress(s.Device); err != nil {
			return nil, err
		}
	}
	return cfg.Args(c, a.certFiles()), nil
}

// advertisedAddress returns the address at which others reach a device's node. Mapped ports are consecutive, like those that
// the nodes listen on.
func (a *agent) advertisedAddress(device int) (string, error) {
	_, port, err := wire.SplitAdvertised(a.cfg.Advertise)
	if err != nil {
		return "", err
	}
	if port == "" {
		return a.cfg.Advertise, nil
	}
	return wire.OffsetPort(a.cfg.Advertise, device)
}

// listenAddress returns the address of a device's node. Each device has its own port.
func (a *agent) listenAddress(device int) (string, error) {
	if strings.HasSuffix(a.cfg.Listen, ":0") {
		return a.cfg.Listen, nil
	}
	return wire.OffsetPort(a.cfg.Listen, device)
}

// rotated returns list, rotated so that it begins with element n.
func rotated(list []string, n int) []string {
	n %= max(1, len(list))
	return append(slices.Clone(list[n:]), list[:n]...)
}
