package node

import (
	"cmp"
	"runtime"

	"carillon/backend"
	"carillon/internal/watchdog"
	"carillon/model"
	"carillon/model/devices"
	"carillon/model/steptime"
	"carillon/train"
)

// sharding implements train.Sharding with the rules of package steptime.
type sharding struct {
	*devices.Set

	obstacle string // why the state must stay on the host, or ""
	job      steptime.Job
	device   steptime.Device
	spread   steptime.Spread
}

// shardingOf tests whether the devices can keep the optimizer state. It returns nil if the job is too small for the question to
// arise, unless its recipe has asked for the devices.
func shardingOf(
	set *devices.Set, c backend.Choice, settings model.Settings, spread steptime.Spread, memory func() (model.Memory, error),
) (train.Sharding, error) {
	quantizes := set.Model.QuantizesOnDevice
	isRequested := settings.OffloadOptimizer != nil && !*settings.OffloadOptimizer
	if !quantizes && !isRequested {
		return nil, nil
	}

	s := &sharding{Set: set, obstacle: steptime.Obstacle(c.Kind, settings, quantizes), device: steptime.AssumedDevice(c), spread: spread}
	if s.obstacle != "" {
		return s, nil
	}

	m, err := memory()
	if err != nil {
		return nil, err
	}
	if s.job, err = steptime.NewJob(c.Kind, settings, m, c.Memory); err != nil {
		return nil, err
	}

	var testErr error
	var dog watchdog.Watchdog
	err = dog.Run(0, func(func()) error {
		testErr = set.TestState(s.job.Quantizer)
		return nil
	})
	if err != nil {
		return nil, err
	}

	if testErr != nil {
		s.obstacle = "the self-test has failed: " + testErr.Error()
	}
	return s, nil
}

// Choose implements train.Sharding.
func (s *sharding) Choose(nodes, lanes, devices int) (onDevices bool, why string) {
	if s.obstacle != "" {
		return false, s.obstacle
	}

	m := steptime.Machines{Count: nodes, Devices: devices, Device: s.device, Cores: runtime.GOMAXPROCS(0)}
	placement := steptime.PlaceState(s.job, m, max(1, lanes), s.spread)
	return placement.OnDevices, placement.Why
}

// spreadOf decides how the frozen weights are spread over a number of devices, for a job that expects the given number of nodes.
func spreadOf(c backend.Choice, devices, nodes int, settings model.Settings, memory func() (model.Memory, error)) (steptime.Spread, error) {
	if devices < 2 {
		return steptime.Spread{}, nil
	}

	m, err := memory()
	if err != nil {
		return steptime.Spread{}, err
	}

	nodes = cmp.Or(nodes, 1)
	machine := steptime.Machines{Devices: devices, Device: steptime.AssumedDevice(c)}
	return steptime.SpreadOf(m, settings, c.Memory, machine, (settings.Lanes+nodes-1)/nodes), nil
}
