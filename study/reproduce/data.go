package reproduce

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/zeebo/xxh3"

	"carillon/checkpoint/shards"
	"carillon/data"
	"carillon/run"
	"carillon/shard"
)

// compareData compares the current data with the data of the original run, and reports changed files and records
// in x.result. hash is the hash of the current tokenized data.
func (x *reproduction) compareData(ctx context.Context, hash string) error {
	hashes, err := x.plan.DataHashes(ctx, x.env)
	if err != nil {
		return err
	}

	files := changedFiles(hashes.Files, x.run.Origin.DataFiles)
	if hash == x.run.DataSHA256 {
		if files != nil {
			x.result.warn("%s has changed, but only in parts that training does not read", strings.Join(files, ", "))
		}
		return nil
	}

	// The tokens differ. If the examples or the files are unchanged, the data is not to blame. The cause is then the
	// tokenizer or a setting, such as the validation split, and other checks report it.
	sameExamples := hashes.Examples == x.run.ExamplesSHA256
	sameFiles := files == nil && len(x.run.Origin.DataFiles) == len(hashes.Files)
	if sameExamples || sameFiles {
		return nil
	}

	what := cmp.Or(strings.Join(files, ", "), "the data")
	details := x.compareShards(ctx)
	x.result.add(Data, "%s has different records from the run's%s", what, details)
	return nil
}

// changedFiles returns the current files whose content matches none of the original files. Both arguments map paths
// to hashes. Only the hashes are compared, because files may have moved.
func changedFiles(current, original map[string]string) (files []string) {
	if len(original) == 0 {
		return nil
	}

	recorded := slices.Collect(maps.Values(original))
	for _, file := range slices.Sorted(maps.Keys(current)) {
		if !slices.Contains(recorded, current[file]) {
			files = append(files, file)
		}
	}
	return files
}

// compareShards compares the current tokenized data with the original. It returns a suffix for the message about
// changed data, such as ": 3 rows of the run are gone". If it finds the first affected step, it records that step
// in x.result.
func (x *reproduction) compareShards(ctx context.Context) string {
	// Only the base model is compared before the data, so an existing cause means that the base model has changed.
	// Its tokenizer may have changed with it, and comparing tokens would then be meaningless.
	if x.result.Causes != nil {
		return ""
	}

	original, _, err := x.openRunsShard(ctx)
	if err != nil {
		return fmt.Sprintf("; which ones is unknown without the run's %s (%v)", run.DataFile, err)
	}
	defer original.Close()

	added, removed, err := x.diffRows(ctx, original)
	if err != nil {
		return fmt.Sprintf("; which ones is unknown (%v)", err)
	}
	suffix := ": " + describeRowChanges(added, removed)

	step, ok := x.firstDifferentStep(original)
	if !ok {
		return suffix
	}
	if step == 0 {
		return suffix + "; no step of the run gets a different batch"
	}

	// The scaling of regression targets and the initial bias of the model's head are computed from all of the data.
	// If either has changed, training differs even before the first different batch. That batch's step is therefore
	// recorded as the first difference only if both are unchanged.
	startsAlike := x.plan.Spec.TargetScale == x.recorded.TargetScale && slices.Equal(x.plan.Spec.HeadBias, x.recorded.HeadBias)
	if startsAlike {
		x.result.differsAt(step)
	}
	return suffix + fmt.Sprintf("; step %d is the first with a different batch", step)
}

// openRunsShard opens the tokenized data of the original run, and also returns its path. If the copy in the run's directory cannot
// be used, it downloads the data from the run's store.
func (x *reproduction) openRunsShard(ctx context.Context) (_ *shard.Set, path string, _ error) {
	path = x.run.Path(run.DataFile)
	set, err := shard.OpenAs(path, x.run.DataSHA256)
	if err == nil {
		return set, path, nil
	}

	store, errStore := x.openStore(ctx)
	if errStore != nil {
		// Report why the local copy could not be opened, which is more useful than the store's error.
		return nil, "", err
	}

	path = x.shardPath() + ".run"
	set, err = shards.Fetch(ctx, store, x.run.DataSHA256, path, func(done, total int64) {
		x.env.Progress("downloading the run's tokenized dataset, MB", int(done/1e6), int(total/1e6))
	})
	return set, path, err
}

// diffRows compares the current tokenized rows with the original ones, ignoring their order. It returns the file and
// line of each added row, and the number of removed rows. An edited row counts as both added and removed.
func (x *reproduction) diffRows(ctx context.Context, original *shard.Set) (added []string, removed int, err error) {
	unmatched := countRows(original)
	removed = original.Len() + original.ValidationLen()

	err = x.plan.EachRow(ctx, func(row data.Row) {
		if key := keyOf(row.Example); unmatched[key] > 0 {
			unmatched[key]--
			removed--
		} else {
			added = append(added, strings.Join(row.From(), " + "))
		}
	})
	return added, removed, err
}

// maxPlaces limits how many changed records a message lists by file and line.
const maxPlaces = 5

// describeRowChanges puts the result of diffRows into words.
func describeRowChanges(added []string, removed int) string {
	if len(added) == 0 && removed == 0 {
		return "the texts and labels are the same, but not their order, their groups, or the validation split"
	}

	removedText := english.Plural(removed, "row", "") + " of the run " + english.PluralWord(removed, "is", "are") + " gone"
	if len(added) == 0 {
		return removedText
	}

	listed := added
	if len(added) > maxPlaces {
		listed = append(slices.Clone(added[:maxPlaces]), fmt.Sprintf("%d more", len(added)-maxPlaces))
	}
	return fmt.Sprintf("%s %s new or changed, and %s",
		english.WordSeries(listed, "and"), english.PluralWord(len(listed), "is", "are"), removedText)
}

func countRows(set *shard.Set) map[xxh3.Uint128]int {
	counts := map[xxh3.Uint128]int{}
	for i := range set.Len() {
		counts[keyOf(set.Example(i))]++
	}
	for i := range set.ValidationLen() {
		counts[keyOf(set.Validation(i))]++
	}
	return counts
}

// keyOf hashes a row's tokens and labels. Plain text may have nil labels or a copy of its tokens as labels. Both
// forms mean the same, so they get the same hash.
func keyOf(row shard.Example) xxh3.Uint128 {
	if row.Group != nil {
		return xxh3.HashString128(fmt.Sprint(*row.Group))
	}
	if slices.Equal(row.Labels, row.Tokens) {
		row.Labels = nil
	}
	return xxh3.HashString128(fmt.Sprint(row.Tokens, row.Labels))
}

// firstDifferentStep replays the sampling of the original and the current data. It returns the first step, counted
// from 1, at which their batches differ, or 0 if all are equal. ok is false if the batches cannot be compared.
func (x *reproduction) firstDifferentStep(original *shard.Set) (step uint64, ok bool) {
	current, err := shard.Open(x.shardPath())
	if err != nil {
		return 0, false
	}
	defer current.Close()

	originalSampler := shard.Sampler(x.recorded.SamplerConfig())
	currentSampler := shard.Sampler(x.plan.Spec.SamplerConfig())
	if x.run.IsFitted() || originalSampler.Lanes != currentSampler.Lanes {
		return 0, false
	}
	if original.Check(originalSampler) != nil || current.Check(currentSampler) != nil {
		return 0, false
	}

	var a, b shard.Batch
	for i := range x.want.last() {
		for lane := range originalSampler.Lanes {
			original.Batch(&a, originalSampler, i, lane)
			current.Batch(&b, currentSampler, i, lane)
			if !equalBatches(&a, &b) {
				return i + 1, true
			}
		}
	}
	return 0, true
}

func equalBatches(a, b *shard.Batch) bool {
	sameInputs := slices.Equal(a.Tokens, b.Tokens) && slices.Equal(a.Mask, b.Mask)
	sameTargets := slices.Equal(a.Labels, b.Labels) && slices.Equal(a.Targets, b.Targets)
	return sameInputs && sameTargets && reflect.DeepEqual(a.Groups, b.Groups)
}
