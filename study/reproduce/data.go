package reproduce

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/zeebo/xxh3"

	"carillon/checkpoint"
	"carillon/run"
	"carillon/shard"
)

// compareData names the files and records that have changed. hash is the data hash of the plan.
func (x *reproduction) compareData(ctx context.Context, hash string) error {
	corpus, err := x.plan.Corpus(ctx, x.env)
	if err != nil {
		return err
	}

	sameExamples := fmt.Sprintf("%x", corpus.Hash()) == x.run.ExamplesSHA256
	files := changedFiles(corpus.FileHashes(), x.run.Origin.DataFiles)

	switch {
	case hash == x.run.DataSHA256 && files != nil:
		x.result.warn("%s has changed, but only in parts that training does not read", strings.Join(files, ", "))
	case hash == x.run.DataSHA256 || sameExamples:
	// If the tokens differ, the cause is the base model or a setting.
	case files == nil && len(x.run.Origin.DataFiles) == len(corpus.FileHashes()):
		// The files are unchanged, so the cause is a setting, such as the validation split.
	default:
		what := cmp.Or(strings.Join(files, ", "), "the data")
		x.result.add(Data, "%s has different records from the run's%s", what, x.describeRows(ctx))
	}
	return nil
}

// changedFiles returns the files whose hashes the run has not recorded. It ignores paths, since files may have moved.
func changedFiles(now, then map[string]string) (files []string) {
	recorded := slices.Collect(maps.Values(then))
	for _, file := range slices.Sorted(maps.Keys(now)) {
		if len(recorded) > 0 && !slices.Contains(recorded, now[file]) {
			files = append(files, file)
		}
	}
	return files
}

// describeRows compares the tokenized data with the run's, and returns the end of a sentence.
func (x *reproduction) describeRows(ctx context.Context) string {
	// If the base model differs, its tokenizer may differ too, and the rows are not comparable.
	if x.result.Causes != nil {
		return ""
	}

	then, err := x.openRunsShard(ctx)
	if err != nil {
		return fmt.Sprintf("; which ones is unknown without the run's %s (%v)", run.DataFile, err)
	}
	defer then.Close()
	return ": " + x.changedRows(then) + x.describeFirstBatch(then)
}

// openRunsShard opens the run's tokenized data, from its directory or else from its store.
func (x *reproduction) openRunsShard(ctx context.Context) (*shard.Set, error) {
	set, err := shard.OpenAs(x.run.Path(run.DataFile), x.run.DataSHA256)
	if err == nil {
		return set, nil
	}

	store, errStore := x.openStore(ctx)
	if errStore != nil {
		// The error about the run's own file is more useful.
		return nil, err
	}

	r, _, err := store.Get(ctx, checkpoint.ShardKey(x.run.DataSHA256), 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return shard.Receive(x.shardPath()+".run", x.run.DataSHA256, r)
}

// maxPlaces is how many changed records are named.
const maxPlaces = 5

// changedRows says which of the plan's rows the run did not have, and how many of the run's are gone.
func (x *reproduction) changedRows(then *shard.Set) string {
	left := countRows(then)
	gone := then.Len() + then.ValidationLen()
	var places []string
	for row, from := range x.plan.Rows() {
		if key := keyOf(row); left[key] > 0 {
			left[key]--
			gone--
		} else {
			places = append(places, strings.Join(from, " + "))
		}
	}

	lost := english.Plural(gone, "row", "") + " of the run " + english.PluralWord(gone, "is", "are") + " gone"
	switch n := len(places); {
	case n == 0 && gone == 0:
		return "the texts and labels are the same, but not their order, their groups, or the validation split"
	case n == 0:
		return lost
	case n > maxPlaces:
		places = append(places[:maxPlaces], fmt.Sprintf("%d more", n-maxPlaces))
	}
	return fmt.Sprintf("%s %s new or changed, and %s",
		english.WordSeries(places, "and"), english.PluralWord(len(places), "is", "are"), lost)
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

// keyOf hashes a row's tokens and labels. Labels that equal the tokens hash like omitted labels.
func keyOf(row shard.Example) xxh3.Uint128 {
	if row.Group != nil {
		return xxh3.HashString128(fmt.Sprint(*row.Group))
	}
	if slices.Equal(row.Labels, row.Tokens) {
		row.Labels = nil
	}
	return xxh3.HashString128(fmt.Sprint(row.Tokens, row.Labels))
}

// describeFirstBatch finds the first of the run's steps that would get another batch, and returns the end of a sentence.
func (x *reproduction) describeFirstBatch(then *shard.Set) string {
	now, err := shard.Open(x.shardPath())
	if err != nil {
		return ""
	}
	defer now.Close()

	thenSampler := shard.Sampler(x.recorded.SamplerConfig())
	nowSampler := shard.Sampler(x.plan.Spec.SamplerConfig())
	if x.run.IsFitted() || thenSampler.Lanes != nowSampler.Lanes {
		return ""
	}
	if then.Check(thenSampler) != nil || now.Check(nowSampler) != nil {
		return ""
	}

	step := firstOtherBatch([2]*shard.Set{then, now}, [2]shard.Sampler{thenSampler, nowSampler}, x.want.last())

	if step == 0 {
		return "; no step of the run gets a different batch"
	}

	// The data also determines the target scale and the head's bias, which affect every step.
	startsAlike := x.plan.Spec.TargetScale == x.recorded.TargetScale && slices.Equal(x.plan.Spec.HeadBias, x.recorded.HeadBias)
	if startsAlike {
		x.result.differsAt(step)
	}
	return fmt.Sprintf("; step %d is the first with a different batch", step)
}

// firstOtherBatch returns the first step from 1 to last in which the two sets give a lane different rows, or 0.
func firstOtherBatch(sets [2]*shard.Set, samplers [2]shard.Sampler, last uint64) uint64 {
	var a, b shard.Batch
	for step := range last {
		for lane := range samplers[0].Lanes {
			sets[0].Batch(&a, samplers[0], step, lane)
			sets[1].Batch(&b, samplers[1], step, lane)

			sameInputs := slices.Equal(a.Tokens, b.Tokens) && slices.Equal(a.Mask, b.Mask)
			sameTargets := slices.Equal(a.Labels, b.Labels) && slices.Equal(a.Targets, b.Targets)
			if !sameInputs || !sameTargets {
				return step + 1
			}
		}
	}
	return 0
}
