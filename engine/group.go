package engine

import (
	"errors"
	"slices"
)

// ErrBadCopy says that a copy between two devices has changed values, as happens silently on some machines. The devices still
// work, so the error is transient: the step can be repeated without such copies.
var ErrBadCopy = errors.New("a copy between two devices has changed values")

// Group is the devices that worked at one time. It is for work that needs every one of them, such as the update of a state that is
// sharded over them. A Group is safe for concurrent use.
type Group struct {
	engine  *Engine
	devices []*device
}

// Group returns the devices that work now.
func (e *Engine) Group() Group { return Group{engine: e, devices: e.model.Pool.working()} }

// Numbers returns the devices' numbers on their machine. The other methods refer to a device by its index in this list.
func (g Group) Numbers() (numbers []int) {
	for _, d := range g.devices {
		numbers = append(numbers, d.Number())
	}
	return numbers
}

// Check returns a transient error if one of the devices has failed.
func (g Group) Check() error {
	if !slices.Equal(g.devices, g.engine.model.Pool.working()) {
		return errDeviceLost
	}
	return nil
}

// Each calls work for all devices at the same time, under the watchdog. An error counts as a failure of that device, as it does
// for the methods of a Device. If the error is not transient, some calls may still be running.
func (g Group) Each(work func(i int) error) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.engine.onEachDevice(g.devices, func(i int, _ *device) error { return work(i) })
}
