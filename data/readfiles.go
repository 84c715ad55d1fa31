package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/data/cache"
	"carillon/data/records"
	"carillon/job"
	"carillon/shard"
)

// minCached is the size in bytes of the smallest dataset that is cached. A smaller one is prepared in about a second. Only tests
// change it.
var minCached int64 = 4 << 20

// The roles of the columns are inferred from a random sample of the records, within these limits. A dataset that is within both is
// used whole.
const (
	sampleRecords = 10_000
	minSample     = 100 // records, however large they are
)

var sampleBytes = 8 << 20 // Only tests change it.

// datasetFiles are the files of one dataset, and the records that have been read from them.
type datasetFiles struct {
	job.Dataset
	files   *records.Files
	env     Env
	cache   *cache.Cache // nil if the dataset is not cached
	version cache.Key    // identifies the files' names and contents, if it is

	total    int   // records in the files
	selected []int // the records that the dataset's split and limit settings select; nil without these settings
	kept     []int // the selected records and a sample of the others, which are the stored ones; nil if all are stored

	list   *cache.List
	stored *records.Stored
}

// readFiles parses the files of a dataset, unless the cache has their records. The caller must close the result's files. If
// skipBadRows is not set, a malformed record may already be an error.
func readFiles(ctx context.Context, d job.Dataset, skipBadRows bool, env Env) (_ *datasetFiles, err error) {
	f := &datasetFiles{Dataset: d, env: env}
	if f.files, err = records.Find(ctx, env.Hub(), d, env.Progress); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = f.files.Close()
		}
	}()

	if err := f.openCache(ctx); err != nil {
		return nil, err
	}

	hasSelection := d.SelectsRecords()
	if hasSelection {
		if err := f.selectRecords(ctx); err != nil {
			return nil, err
		}
	}

	f.list, err = f.cache.List(f.key("records", d), func(w *cache.Writer) error {
		return f.store(ctx, records.NewWriter(w), !hasSelection && !skipBadRows)
	})
	if err != nil {
		return nil, err
	}
	if f.stored, err = records.OpenStored(f.list); err != nil {
		return nil, err
	}

	if !hasSelection {
		f.total = f.stored.Len()
	}
	return f, nil
}

// openCache sets f.cache and f.version, if the dataset is to be cached.
func (f *datasetFiles) openCache(ctx context.Context) error {
	if !f.env.CachesDatasets() {
		return nil
	}

	version, size, err := f.files.Version(ctx)
	if err != nil {
		return err
	}
	if size < minCached {
		return nil
	}

	f.version = version
	f.cache, err = cache.OfUser()
	return err
}

// key names something that is computed from the files, which are read with the settings d.
func (f *datasetFiles) key(what string, d job.Dataset, args ...any) cache.Key {
	d.Path = ""
	d.Weight = 0
	d.Replay = false
	return cache.KeyOf(what, f.version, d, args)
}

// checkUnchanged returns an error if a file has changed since f.version was computed. What was read from it must then not be cached.
func (f *datasetFiles) checkUnchanged(ctx context.Context) error {
	if f.cache == nil {
		return nil
	}

	version, _, err := f.files.Version(ctx)
	if err == nil && version != f.version {
		return errors.New("a file has changed while it was read: run the command again when it is complete")
	}
	return err
}

// each calls use with each record of the files and its index, and with its error if it is malformed. A record that is not wanted may
// be empty.
func (f *datasetFiles) each(
	ctx context.Context, what string, isWanted func(i int) bool, use func(i int, r records.Record, bad *records.Error) error,
) error {
	i := 0
	for r, err := range f.files.Records(ctx, func() bool { return isWanted(i) }) {
		bad, isBad := errors.AsType[*records.Error](err)
		if err != nil && !isBad {
			return err
		}
		if err := use(i, r, bad); err != nil {
			return err
		}

		i++
		if i%progressInterval == 0 {
			f.env.Progress(what+" "+f.Path, i, f.total)
		}
	}
	return nil
}

func always(int) bool { return true }
func never(int) bool  { return false }

// selectRecords applies the dataset's split and limit settings. They depend on the number of records, so it first counts them.
func (f *datasetFiles) selectRecords(ctx context.Context) (err error) {
	whole := f.Dataset
	whole.Limit = 0

	f.total, err = cache.Value(f.cache, f.key("count", whole), func() (n int, _ error) {
		err := f.each(ctx, "counting the records of", never, func(int, records.Record, *records.Error) error {
			n++
			return nil
		})
		if err != nil {
			return 0, err
		}
		return n, f.checkUnchanged(ctx)
	})
	if err != nil {
		return err
	}

	f.selected = append([]int{}, f.Select(f.total)...)
	f.kept = append([]int{}, f.selected...)
	for k := range min(f.total, sampleRecords) {
		f.kept = append(f.kept, shard.EvalOrder(k, f.total))
	}

	slices.Sort(f.kept)
	f.kept = slices.Compact(f.kept)
	return nil
}

func contains(sorted []int, i int) bool {
	_, found := slices.BinarySearch(sorted, i)
	return found
}

// store writes the kept records, including malformed ones, which may later be skipped, or excluded by the split or limit setting.
// If neither is possible, badRowIsFatal is set, and the first malformed record is an error. store then continues for only a
// limited number of records, so that the error can say how common such records are.
func (f *datasetFiles) store(ctx context.Context, w *records.Writer, badRowIsFatal bool) error {
	const lookAhead = 1000 // records to read after the first bad one

	var bad badRows
	count := 0
	maxRecords := math.MaxInt
	errStop := errors.New("enough records")
	isKept := func(i int) bool { return f.kept == nil || contains(f.kept, i) }

	err := f.each(ctx, "reading", isKept, func(i int, r records.Record, rowErr *records.Error) error {
		if i == maxRecords {
			bad.stoppedEarly = true
			return errStop
		}
		if rowErr != nil && badRowIsFatal {
			maxRecords = min(maxRecords, i+lookAhead)
			bad.add(rowErr)
		}

		count++
		if !isKept(i) {
			return nil
		}
		return w.Add(r, rowErr)
	})

	switch {
	case err != nil && !bad.stoppedEarly:
		return cmp.Or(bad.first, err)
	case bad.first != nil:
		return bad.explain(count)
	case f.kept != nil && count != f.total:
		return fmt.Errorf("the files had %s, and now have %d: run the command again when they are complete",
			plural(f.total, "record"), count)
	}

	if err := f.checkUnchanged(ctx); err != nil {
		return err
	}
	return w.Finish()
}

// isSelected reports whether the stored record k is among those that the split and limit settings select, and whether the record
// after it in the file is, too.
func (f *datasetFiles) isSelected(k int) (selected, nextToo bool) {
	if f.kept == nil {
		return true, k+1 < f.total
	}
	return contains(f.selected, f.kept[k]), contains(f.selected, f.kept[k]+1)
}

// countSelected returns the number of records that the split and limit settings select.
func (f *datasetFiles) countSelected() int {
	if f.kept == nil {
		return f.total
	}
	return len(f.selected)
}

// sample returns the well-formed records from which the roles of the columns are inferred, in the order of the files. It includes
// records that the split and limit settings exclude, the first stored records of each kind, and those in more. whole is set
// if the sample has all records.
func (f *datasetFiles) sample(more []int) (sample []records.Record, whole bool, _ error) {
	n := f.stored.Len()
	chosen := slices.Concat(f.stored.FirstOfEachKind(), more)

	size := 0
	for k := range min(n, sampleRecords) {
		i := shard.EvalOrder(k, n)
		size += f.stored.Size(i)
		if size > sampleBytes && k >= minSample {
			break
		}
		chosen = append(chosen, i)
	}

	slices.Sort(chosen)
	chosen = slices.Compact(chosen)

	for _, i := range chosen {
		r, err := f.stored.Record(i)
		if _, isBad := errors.AsType[*records.Error](err); isBad {
			continue
		}
		if err != nil {
			return nil, false, err
		}
		sample = append(sample, r)
	}
	return sample, len(chosen) == f.total, nil
}

// badRows counts the malformed records of a dataset.
type badRows struct {
	count        int
	first        error
	stoppedEarly bool // whether reading stopped before the last record
}

func (b *badRows) add(err error) {
	b.count++
	b.first = cmp.Or(b.first, err)
}

// explain returns the error of the first bad record. n is the number of records examined. The error suggests skipping only if few
// records are bad (up to 5 %, or up to three in a small file). Many bad records mean that the file is damaged, or is being misread.
func (b *badRows) explain(n int) error {
	areFew := 20*b.count <= n || (b.count <= 3 && 2*b.count <= n)

	share := fmt.Sprintf("%d of %d", b.count, n)
	if b.stoppedEarly {
		share = fmt.Sprintf("%d of the first %d", b.count, n)
	}

	switch {
	case areFew:
		err := fmt.Errorf("%w (on_bad_row: skip leaves such records out: %s)", b.first, share)

		// The record's own fix, such as another encoding, loses nothing, so it comes first.
		changes := []string{"on_bad_row=skip"}
		if own, ok := errors.AsType[*job.Fixable](b.first); ok {
			changes = slices.Concat(own.Changes, changes)
		}
		return &job.Fixable{Err: err, Changes: changes}
	case n == 1:
		return b.first
	}
	return fmt.Errorf("%w (%s records are bad)", b.first, share)
}
