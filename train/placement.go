package train

import (
	"errors"
	"log/slog"
	"sync/atomic"

	"carillon/engine"
	"carillon/train/optim"
)

// The devices are a write-back cache of the host's state (cluster/PROTOCOL.md#the-state-may-be-sharded). They have it only
// while the node runs steps on a roster. Catching up, restoring, saving and serving know only the host's vectors.

// Sharding can move a node's state to its devices.
type Sharding interface {
	// Choose reports whether the state should be on the devices, and why or why not. The arguments count the members of the roster,
	// and this node's lanes and working devices.
	Choose(nodes, lanes, devices int) (onDevices bool, why string)
	// Load uploads a state that adam is to update.
	Load(g engine.Group, adam *optim.AdamW, w, m, v []float32) (DeviceState, error)
}

// Status.Placement begins with one of these texts.
const (
	OnDevicesText = "the optimizer state is on the devices, because "
	onHostText    = "the optimizer state is on the host, because "
)

// placement decides where the state is, and moves it there. Only the trainer's goroutine uses it, except for reading text.
type placement struct {
	sharding Sharding // nil if the state must stay on the host
	engine   *engine.Engine
	replica  *replica
	saving   *saving
	server   *stateServer
	reporter Reporter
	log      *slog.Logger

	prefersDevices bool                   // the choice for the current roster
	hasBadCopies   bool                   // whether a copy between two devices has ever changed values
	group          engine.Group           // the devices that have the state
	text           atomic.Pointer[string] // the choice and its reason, for the user
}

// choose decides where the state should be on a roster.
func (p *placement) choose(nodes, lanes int) {
	if p.sharding == nil {
		return
	}

	why := engine.ErrBadCopy.Error()
	p.prefersDevices = false
	if !p.hasBadCopies {
		p.prefersDevices, why = p.sharding.Choose(nodes, lanes, len(p.engine.Group().Numbers()))
	}

	text := onHostText + why
	if p.prefersDevices {
		text = OnDevicesText + why
	}

	if old := p.text.Swap(&text); old == nil || *old != text {
		p.log.Info(text)
		p.reporter.Changed()
	}
}

// describe returns the latest choice, or "" if the node has none.
func (p *placement) describe() string {
	if text := p.text.Load(); text != nil {
		return *text
	}
	return ""
}

// wantsDevices reports whether the next step should update the state on the devices. A joining node needs the host's vectors and
// the packed sum of every step, so the state stays on the host until it has joined.
func (p *placement) wantsDevices() bool { return p.prefersDevices && !p.server.hasJoiner() }

// toDevices moves the state to the devices, unless it is there.
func (p *placement) toDevices() (optimizer, error) {
	r := p.replica
	if r.sharded == nil {
		p.group = p.engine.Group()
		if err := p.saving.withState(p.load); err != nil {
			return nil, err
		}
	}
	return deviceOptimizer{group: p.group, state: r.sharded, updater: r.updater, replica: r, saving: p.saving}, nil
}

func (p *placement) load() error {
	r := p.replica
	sharded, err := p.sharding.Load(p.group, &r.updater.adam, r.state.W, r.state.M, r.state.V)
	if err != nil {
		return engineError(err)
	}
	if sharded.Checksums() != r.checksums {
		return badMemory(r.state.Step)
	}

	r.sharded = sharded
	p.log.Info("the state has moved to the devices", "step", r.state.Step)
	return nil
}

// toHost moves the state to the host, unless it is there. cause is the error that has ended the steps, or nil.
//
// If a device has failed, or the steps since the last write-back are tentative, the node returns to the state that the host has.
// The next roster finds it behind, and it catches up like any other node.
func (p *placement) toHost(cause error) error {
	p.hasBadCopies = p.hasBadCopies || errors.Is(cause, engine.ErrBadCopy)

	sharded := p.replica.sharded
	if sharded == nil {
		return nil
	}

	p.engine.DropLanes()
	return p.saving.withState(func() error {
		err := p.saving.writeBack()
		if isFatal(err) {
			return err
		}

		p.leaveDevices()
		sharded.Close()
		return nil
	})
}

// abandon gives up the state on the devices without calling them, because they hang or have all failed.
func (p *placement) abandon() {
	if p.replica.sharded == nil {
		return
	}

	// After the order to stop, the state no longer matters.
	_ = p.saving.withState(func() error {
		p.leaveDevices()
		return nil
	})
}

// leaveDevices makes the host's vectors the state. The caller holds the state's lock.
func (p *placement) leaveDevices() {
	from := p.replica.step()
	p.saving.leaveDevices()

	if step := p.replica.step(); step < from {
		p.log.Warn("the state on the devices is given up; returning to an earlier step", "from", from, "step", step)
	} else {
		p.log.Info("the state has moved to the host", "step", step)
	}
}
