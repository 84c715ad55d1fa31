package objstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// Promise is a behaviour of the store that checkpoints rely on, with the result of its test.
type Promise struct {
	Name string
	Took time.Duration
	Err  error // nil if the store behaves as required
}

// Probe tests the behaviour that checkpoints rely on, and returns the results in the order of the tests. A server's
// documentation cannot be trusted here. Some servers accept conditional writes but ignore the condition, either
// always or under concurrent requests, and that can lose a checkpoint.
// Probe writes about 9 MB under "store-check/" and removes them.
func Probe(ctx context.Context, s Store) []Promise { return probe(ctx, s) }

// ProbeDir runs the tests of Probe on a directory. It skips the large object, because only buckets treat
// large objects differently.
func ProbeDir(ctx context.Context, s Store) []Promise { return probe(ctx, s, largeObjectTest) }

const largeObjectTest = "an existing object of 8 MiB is not overwritten"

// probe runs all tests, except those whose names are in skip.
func probe(ctx context.Context, s Store, skip ...string) []Promise {
	p := prober{Store: s, prefix: "store-check/" + rand.Text() + "/"}

	var all []Promise
	for _, tt := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"reading a missing object fails", p.missing},
		{"an object reads back as written", p.roundTrip},
		{"an existing object is not overwritten", p.createTwice},
		{"of concurrent creates, one succeeds", p.raceCreate},
		{"a swap with an old tag fails", p.swap},
		{"of concurrent swaps, one succeeds", p.raceSwap},
		{"a range of bytes can be read", p.ranged},
		{"a listing is complete and in order", p.list},
		{largeObjectTest, p.large},
		{"a removed object is gone", p.remove},
	} {
		if slices.Contains(skip, tt.name) {
			continue
		}

		start := time.Now()
		err := tt.do(ctx)
		all = append(all, Promise{Name: tt.name, Took: time.Since(start), Err: err})
		if ctx.Err() != nil {
			break
		}
	}
	return all
}

// Broken returns an error that lists the failed tests of a Probe, or nil if all have passed.
//
// Some errors are returned alone, without the list. After ErrTemporary or a cancellation, the store's behaviour is
// unknown. After errors.ErrUnsupported, the other failures are only its consequences.
func Broken(all []Promise) error {
	var errs []error
	for _, p := range all {
		if errors.Is(p.Err, ErrTemporary) || errors.Is(p.Err, context.Canceled) || errors.Is(p.Err, errors.ErrUnsupported) {
			return p.Err
		}
		if p.Err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, p.Err))
		}
	}
	return errors.Join(errs...)
}

// prober is a store under test.
type prober struct {
	Store
	prefix string
}

// create creates an object. If it exists with the same value, that is a success too: an
// earlier attempt may have created it and lost the reply.
func (p prober) create(ctx context.Context, name string, value []byte) error {
	err := p.PutIfAbsent(ctx, p.prefix+name, bytes.NewReader(value), int64(len(value)))
	if errors.Is(err, ErrExist) && p.checkValue(ctx, name, value) == nil {
		return nil
	}
	return err
}

// checkValue returns an error unless the object has this value.
func (p prober) checkValue(ctx context.Context, name string, value []byte) error {
	b, _, err := ReadAll(ctx, p.Store, p.prefix+name)
	if err != nil {
		return err
	}
	if !bytes.Equal(b, value) {
		return fmt.Errorf("read %d bytes that differ from what was written", len(b))
	}
	return nil
}

// wantError returns nil if err is the expected error.
func wantError(err, want error) error {
	switch {
	case errors.Is(err, want):
		return nil
	case err == nil:
		return errors.New("the store ignored the condition")
	}
	return err
}

func (p prober) missing(ctx context.Context) error {
	_, _, err := ReadAll(ctx, p.Store, p.prefix+"missing")
	if err == nil {
		return errors.New("the read succeeded")
	}
	return wantError(err, ErrNotExist)
}

func (p prober) roundTrip(ctx context.Context) error {
	if err := p.create(ctx, "a", []byte("first")); err != nil {
		return err
	}
	return p.checkValue(ctx, "a", []byte("first"))
}

func (p prober) createTwice(ctx context.Context) error {
	if err := wantError(p.create(ctx, "a", []byte("second")), ErrExist); err != nil {
		return err
	}
	return p.checkValue(ctx, "a", []byte("first"))
}

func (p prober) raceCreate(ctx context.Context) error {
	return oneWins(ErrExist, func(i int) error { return p.create(ctx, "race", []byte{byte(i)}) })
}

func (p prober) swap(ctx context.Context) error {
	key := p.prefix + "head"
	first, err := p.CompareAndSwap(ctx, key, "", []byte("1"))
	if err != nil {
		return err
	}

	_, err = p.CompareAndSwap(ctx, key, "", []byte("2"))
	if err := wantError(err, ErrStale); err != nil {
		return fmt.Errorf("swap of an existing object without a tag: %w", err)
	}

	if _, err = p.CompareAndSwap(ctx, key, first, []byte("3")); err != nil {
		return err
	}
	_, err = p.CompareAndSwap(ctx, key, first, []byte("4"))
	if err := wantError(err, ErrStale); err != nil {
		return fmt.Errorf("swap with an old tag: %w", err)
	}

	return p.checkValue(ctx, "head", []byte("3"))
}

func (p prober) raceSwap(ctx context.Context) error {
	key := p.prefix + "head"
	_, tag, err := ReadAll(ctx, p.Store, key)
	if err != nil {
		return err
	}

	return oneWins(ErrStale, func(i int) error {
		_, err := p.CompareAndSwap(ctx, key, tag, []byte{byte(i)})
		return err
	})
}

// oneWins makes eight concurrent calls. One must succeed, the others must return want.
func oneWins(want error, call func(i int) error) error {
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = call(i) })
	}
	wg.Wait()

	winners := 0
	for _, err := range errs {
		if err == nil {
			winners++
		} else if !errors.Is(err, want) {
			return err
		}
	}

	if winners != 1 {
		return fmt.Errorf("%d of %d calls succeeded, expected 1", winners, len(errs))
	}
	return nil
}

func (p prober) ranged(ctx context.Context) error {
	r, info, err := p.Get(ctx, p.prefix+"a", 1, 3)
	if err != nil {
		return err
	}

	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}

	if string(b) != "irs" || info.Size != 5 {
		return fmt.Errorf("read %q of an object of %d bytes, expected \"irs\" of 5", b, info.Size)
	}
	return nil
}

func (p prober) list(ctx context.Context) error {
	for _, name := range []string{"l/b", "l-a"} {
		if err := p.create(ctx, name, nil); err != nil {
			return err
		}
	}

	var got []string
	err := p.List(ctx, p.prefix+"l", func(key string) error {
		got = append(got, key)
		return nil
	})
	if err != nil {
		return err
	}

	if !slices.Equal(got, []string{p.prefix + "l-a", p.prefix + "l/b"}) {
		return fmt.Errorf("the listing is %q", got)
	}
	return nil
}

// large checks that an object of the size of a checkpoint's chunk is not overwritten.
func (p prober) large(ctx context.Context) error {
	chunk := bytes.Repeat([]byte("carillon"), 1<<20)
	if err := p.create(ctx, "chunk", chunk); err != nil {
		return err
	}
	if err := wantError(p.create(ctx, "chunk", chunk[8:]), ErrExist); err != nil {
		return err
	}
	return p.checkValue(ctx, "chunk", chunk)
}

// remove removes all objects of this probe.
func (p prober) remove(ctx context.Context) error {
	var keys []string
	err := p.List(ctx, p.prefix, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	for _, key := range keys {
		err = errors.Join(err, p.Remove(ctx, key))
	}
	if err != nil {
		return err
	}

	return p.List(ctx, p.prefix, func(key string) error {
		return fmt.Errorf("%s is still listed", key)
	})
}
