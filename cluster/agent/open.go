package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"carillon/internal/cluster/schedule"
	"carillon/internal/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/hostmemory"
	"carillon/model/backend"
)

// openDevices implements SupervisorConfig.OpenDevices. It downloads the backend's plugin, if that is missing.
func (a *Agent) openDevices(ctx context.Context) (schedule.Offer, error) {
	c, err := backend.Choose(ctx, a.backendOptions(a.cfg.Devices[0]))
	switch kind := a.cfg.Devices[0].Backend; {
	case err != nil && (kind == backend.CUDA || kind == backend.TPU):
		return schedule.Offer{}, fmt.Errorf("%w; check its driver, or set the devices to cpu", err)
	case errors.Is(err, backend.ErrNoXLA):
		return schedule.Offer{}, fmt.Errorf("%w; or set the devices to go, which is 20 times slower and gives other bits", err)
	case err != nil:
		return schedule.Offer{}, err
	case backend.IsDevice(c.Kind):
		return schedule.Offer{Kind: c.DeviceKind(), Accelerators: len(c.Devices), Memory: hostmemory.Total(), DeviceMemory: c.Memory}, nil
	}
	return schedule.Offer{Kind: c.DeviceKind(), Cores: max(1, c.Threads*len(a.cfg.Devices)), Memory: hostmemory.Total()}, nil
}

// opening is a machine's attempts to open its devices. It takes no job until one has succeeded.
type opening struct {
	mu       sync.Mutex     // guards the fields below
	offer    schedule.Offer // zero: not open yet
	failures int
	err      error
}

// open calls OpenDevices until it succeeds, or ctx ends: a driver may load late.
func (s *Supervisor) open(ctx context.Context) {
	for delay := minRestartDelay; ctx.Err() == nil; delay = min(2*delay, maxRestartDelay) {
		offer, err := s.cfg.OpenDevices(ctx)
		if ctx.Err() != nil {
			return
		}
		s.opening.set(offer, err)
		if err == nil {
			s.cfg.Log.Info("the devices are open", "kind", offer.Kind)
			return
		}
		s.cfg.Log.Error("cannot open the devices; trying again", "error", err, "in", delay)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
}

func (o *opening) set(offer schedule.Offer, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.offer = offer
	o.err = err
	o.failures++
}

// report fills in the offer, or why there is none.
func (o *opening) report(hb *wire.MachineHeartbeat) {
	o.mu.Lock()
	defer o.mu.Unlock()
	hb.Offer = o.offer
	hb.Offer.Nodes = len(hb.Devices)
	if hb.Offer.Kind == "" {
		hb.State = "opening"
		hb.FailedStarts = o.failures
		hb.ErrorCode, hb.Error = errcode.Split(o.err)
	}
}
