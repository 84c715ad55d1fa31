package storetest

import (
	"context"
	"errors"
	"io"
	"sync"

	"carillon/objstore"
)

// ErrPower is the error of every call after the simulated power loss.
var ErrPower = errors.New("the power is lost")

// LosePowerAfter returns a store that simulates a power loss after n events, and fails every call from then on.
// Each write (PutIfAbsent, CompareAndSwap or Remove) counts as two events: it takes effect, and it returns. With an
// odd n, the last write therefore takes effect, but returns ErrPower. A test that tries n = 0, 1, 2, … until nothing
// fails covers every crash point.
func LosePowerAfter(n int, store objstore.Store) objstore.Store {
	return &power{Store: store, eventsLeft: n}
}

type power struct {
	objstore.Store
	mu         sync.Mutex // guards the fields below; held during a write, to order the writes
	eventsLeft int        // number of events until the power is lost
	off        bool
}

// countEvent uses up one event. If none is left, it switches the power off, and returns ErrPower.
func (p *power) countEvent() error {
	if p.eventsLeft == 0 {
		p.off = true
		return ErrPower
	}
	p.eventsLeft--
	return nil
}

// write calls apply, which modifies the store. The power may be lost just before or just after that call.
func (p *power) write(apply func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if err := p.countEvent(); err != nil {
		return err
	}

	writeErr := apply()
	if err := p.countEvent(); err != nil {
		return err
	}
	return writeErr
}

func (p *power) read() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.off {
		return ErrPower
	}
	return nil
}

func (p *power) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	return p.write(func() error { return p.Store.PutIfAbsent(ctx, key, r, size) })
}

func (p *power) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	err = p.write(func() error {
		tag, err = p.Store.CompareAndSwap(ctx, key, old, value)
		return err
	})
	return tag, err
}

func (p *power) Remove(ctx context.Context, key string) error {
	return p.write(func() error { return p.Store.Remove(ctx, key) })
}

func (p *power) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if err := p.read(); err != nil {
		return nil, objstore.Info{}, err
	}
	return p.Store.Get(ctx, key, off, n)
}

func (p *power) List(ctx context.Context, prefix string, fn func(string) error) error {
	if err := p.read(); err != nil {
		return err
	}
	return p.Store.List(ctx, prefix, fn)
}
