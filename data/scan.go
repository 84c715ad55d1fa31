package data

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"runtime"
	"slices"

	"carillon/data/cache"
	"carillon/data/schema"
	"carillon/internal/parallel"
)

// cache returns the cache for what is computed from the examples, or nil if all their datasets are small.
func (s exampleSet) cache() *cache.Cache {
	for _, o := range s.origins() {
		if o.cache != nil {
			return o.cache
		}
	}
	return nil
}

// key identifies the examples, and differs whenever load would return anything else for one of them.
func (s exampleSet) key() cache.Key {
	origins := s.origins()
	h := sha256.New()
	for _, o := range origins {
		key := cache.KeyOf(o.key, o.index, o.listRenames)
		h.Write(key[:])
		if o.swaps != nil {
			fmt.Fprintf(h, "%q", o.swaps)
		}
	}

	var item cache.Encoder
	for _, e := range s {
		item.Reset()
		for at := &e; at != nil; at = at.positive {
			item.Int(slices.Index(origins, at.origin))
			item.Int(at.Record)
			item.Int32(at.swapped)
			item.Bool(at.positive != nil)
		}

		item.Bool(e.part != nil)
		if e.part != nil {
			item.Int(e.part.from)
			item.Int(e.part.to)
		}

		item.Text(e.Label)
		item.Text(e.SplitKey)
		item.Text(e.Stratum)
		item.Int(e.Set)
		item.Bool(e.Continued)
		item.Bool(e.Validation)
		h.Write(item.Item())
	}
	return cache.Key(h.Sum(nil))
}

// progressInterval is the number of records or examples between two progress updates.
const progressInterval = 4096

// showProgress reports that a pass, such as "tokenizing", has reached example i. A small set is done too soon to report anything.
func (s exampleSet) showProgress(what string, i int) {
	if i%progressInterval == 0 && len(s) > progressInterval {
		orQuiet(s[i].origin.env).Progress(what, i, len(s))
	}
}

// cached returns what compute derives from the examples and from args, which it calls only if the result is not in the cache.
// what is the text that the user sees meanwhile. It is also part of the key, so each caller must have its own.
func cached[T any](s exampleSet, what string, args any, compute func() (T, error)) (T, error) {
	c := s.cache()
	if c == nil {
		return compute()
	}
	return cache.Value(c, cache.KeyOf(what, s.key(), args), compute)
}

// scan is cached for a function that reads the examples in order.
func scan[T any](ctx context.Context, s exampleSet, what string, args any, compute func(iter.Seq[schema.Example]) T) (T, error) {
	return cached(s, what, args, func() (result T, err error) {
		result = compute(func(yield func(schema.Example) bool) {
			for i := 0; i < len(s) && err == nil; i++ {
				s.showProgress(what, i)

				var x schema.Example
				if x, err = s[i].load(); err == nil {
					err = ctx.Err()
				}
				if err == nil && !yield(x) {
					return
				}
			}
		})
		return result, err
	})
}

// inParallel calls work for each of n examples on all cores, and passes the results to use in the order of the examples. If several
// examples fail, it returns the error of the first.
func inParallel[T any](ctx context.Context, n int, work func(i int) (T, error), use func(i int, result T) error) error {
	// A batch gives each core several examples, and limits the results that wait in memory.
	batch := min(n, 64*runtime.GOMAXPROCS(0))
	results := make([]T, batch)

	for from := 0; from < n; from += batch {
		results = results[:min(batch, n-from)]
		err := parallel.Each(len(results), runtime.GOMAXPROCS(0), func(i int) (err error) {
			results[i], err = work(from + i)
			return err
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}

		for i, result := range results {
			if err := use(from+i, result); err != nil {
				return err
			}
		}
	}
	return nil
}
