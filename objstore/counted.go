package objstore

import (
	"context"
	"io"
)

// Counted returns a store that calls received whenever n more bytes of an object have arrived, from the goroutine that reads it.
func Counted(s Store, received func(n int)) Store { return counted{Store: s, received: received} }

type counted struct {
	Store
	received func(int)
}

// Get implements Store.
func (s counted) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, Info, error) {
	r, info, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, info, err
	}
	return countedReader{ReadCloser: r, received: s.received}, info, nil
}

type countedReader struct {
	io.ReadCloser
	received func(int)
}

func (r countedReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if n > 0 {
		r.received(n)
	}
	return n, err
}
