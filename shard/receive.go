package shard

import (
	"errors"
	"fmt"
	"io"

	"carillon/internal/durable"
)

// ErrDamaged is wrapped by Receive's error if the bytes are not the expected shard.
var ErrDamaged = errors.New("it is damaged")

// Receive writes the shard from r to path and opens it. If the shard does not have the given
// hash (hexadecimal), Receive returns an error and leaves path unchanged.
func Receive(path, hash string, r io.Reader) (*Set, error) {
	f, err := durable.Create(path, 0o644)
	if err != nil {
		return nil, fmt.Errorf("receive shard: %w", err)
	}
	defer f.Cleanup()

	if _, err := io.Copy(f, r); err != nil {
		return nil, fmt.Errorf("receive shard %s: %w", path, err)
	}

	s, err := mapped(f.File, hash)
	if err != nil {
		return nil, fmt.Errorf("receive shard %s: %w: %w", path, ErrDamaged, err)
	}

	if err := f.Replace(); err != nil {
		s.Close()
		return nil, fmt.Errorf("receive shard %s: %w", path, err)
	}
	return s, nil
}
