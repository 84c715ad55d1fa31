package inputs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"carillon/objstore"
)

// ReportKey returns the key of the empty object that marks an input as damaged. It cannot collide with a job's
// objects, because no job's name begins with an underscore.
func ReportKey(key string) string { return "_damaged/" + key }

// ReportDamage notes in the store that an input is damaged, so that the next Put replaces it. The argument damage
// says what is wrong. ReportDamage always returns that error, wrapped with advice for the user.
func ReportDamage(ctx context.Context, store objstore.Store, key string, damage error) error {
	if err := objstore.PutOnce(ctx, store, ReportKey(key), nil); err != nil {
		return fmt.Errorf("%w; remove %s from the store, and submit the job again (the damage could not be reported: %v)", damage, key, err)
	}
	return fmt.Errorf("%w; submit the job again, which replaces this object", damage)
}

// Stored reports whether the store has an input with this size in bytes, and nobody has reported it
// as damaged. It does not read the input.
func Stored(ctx context.Context, store objstore.Store, key string, size int64) (bool, error) {
	got, exists, err := stat(ctx, store, key)
	if !exists || got != size {
		return false, err
	}

	reported, err := IsReported(ctx, store, key)
	if err != nil {
		return false, err
	}
	return !reported, nil
}

// IsReported reports whether an input is marked as damaged.
func IsReported(ctx context.Context, store objstore.Store, key string) (bool, error) {
	_, reported, err := stat(ctx, store, ReportKey(key))
	return reported, err
}

// Put stores content, whose length is size, as an input, unless the store already has it. If the input was reported
// as damaged, Put downloads it, and replaces it if it really differs from content.
func Put(ctx context.Context, store objstore.Store, key string, content io.ReaderAt, size int64) error {
	stored, err := Stored(ctx, store, key, size)
	if err != nil {
		return err
	}
	if stored {
		return nil
	}

	if err := removeIfDifferent(ctx, store, key, io.NewSectionReader(content, 0, size)); err != nil {
		return fmt.Errorf("replace a damaged object: %w", err)
	}

	err = store.PutIfAbsent(ctx, key, io.NewSectionReader(content, 0, size), size)
	if err != nil && !errors.Is(err, objstore.ErrExist) {
		return err
	}

	return store.Remove(ctx, ReportKey(key))
}

// removeIfDifferent removes an object if it exists and differs from content.
func removeIfDifferent(ctx context.Context, store objstore.Store, key string, content io.Reader) error {
	stored, _, err := store.Get(ctx, key, 0, -1)
	if err != nil {
		return ignoreMissing(err)
	}

	got, err := hashOf(stored)
	want, wantErr := hashOf(content)
	if err := errors.Join(err, wantErr, stored.Close()); err != nil {
		return err
	}

	if got == want {
		return nil
	}
	return store.Remove(ctx, key)
}

func hashOf(r io.Reader) ([sha256.Size]byte, error) {
	h := sha256.New()
	_, err := io.Copy(h, r)
	return [sha256.Size]byte(h.Sum(nil)), err
}

// stat returns the size of an object in bytes, if it exists.
func stat(ctx context.Context, store objstore.Store, key string) (size int64, exists bool, err error) {
	r, info, err := store.Get(ctx, key, 0, 0)
	if err != nil {
		return 0, false, ignoreMissing(err)
	}
	return info.Size, true, r.Close()
}

func ignoreMissing(err error) error {
	if errors.Is(err, objstore.ErrNotExist) {
		return nil
	}
	return err
}
