package objstore

import (
	"context"
	"fmt"
	"io"
)

// Lazy returns a store that calls open when it is first used. If open fails, the call returns ErrTemporary, and
// the next call tries again.
func Lazy(open func(context.Context) (Store, error)) Store {
	return &lazy{open: open, turn: make(chan struct{}, 1)}
}

type lazy struct {
	open  func(context.Context) (Store, error)
	turn  chan struct{} // guards store; unlike a mutex, waiting for it can be cancelled
	store Store
}

func (l *lazy) opened(ctx context.Context) (Store, error) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if l.store == nil {
		store, err := l.open(ctx)
		if err != nil {
			// Do not wrap the cause. If it were ErrNotExist, the caller would conclude that its object is missing.
			return nil, fmt.Errorf("%w: %v", ErrTemporary, err)
		}
		l.store = store
	}
	return l.store, nil
}

func (l *lazy) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	s, err := l.opened(ctx)
	if err != nil {
		return err
	}
	return s.PutIfAbsent(ctx, key, r, size)
}

func (l *lazy) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, Info, error) {
	s, err := l.opened(ctx)
	if err != nil {
		return nil, Info{}, err
	}
	return s.Get(ctx, key, off, n)
}

func (l *lazy) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	s, err := l.opened(ctx)
	if err != nil {
		return "", err
	}
	return s.CompareAndSwap(ctx, key, old, value)
}

func (l *lazy) List(ctx context.Context, prefix string, fn func(key string) error) error {
	s, err := l.opened(ctx)
	if err != nil {
		return err
	}
	return s.List(ctx, prefix, fn)
}

func (l *lazy) Remove(ctx context.Context, key string) error {
	s, err := l.opened(ctx)
	if err != nil {
		return err
	}
	return s.Remove(ctx, key)
}
