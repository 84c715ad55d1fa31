package recipe

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
)

// MaxFolds is the largest num_folds.
const MaxFolds = 100

func dataKeys() []key {
	return []key{
		{
			name: "datasets",
			doc:  "required",
			complete: func(r *resolver) any {
				return r.completeDatasets(keysByName["datasets"], r.facts.Data.Datasets)
			},
			check:  checkDatasets,
			remote: noValue,
		},
		{
			name: "test_datasets",
			role: SelectsRecords,
			complete: func(r *resolver) any {
				return r.completeDatasets(keysByName["test_datasets"], r.facts.Data.TestDatasets)
			},
			check: func(r *resolver) string {
				hasWeight := slices.ContainsFunc(r.spec.TestDatasets, func(d job.Dataset) bool { return d.Fraction() > 0 })
				return when(hasWeight, "weight and replay are for training data; leave them out")
			},
			remote: noValue,
		},
		{
			name: "val_set_size",
			role: SelectsRecords,
			doc:  "[chosen](../guides/settings.md#defaults) from the dataset's size, or 0 with `test_datasets` or `num_folds`",
			choose: func(r *resolver) (any, string) {
				size := r.facts.Split.ValidationSize()
				if size == 0 || r.facts.Split.Impossible {
					return nil, ""
				}
				return size, "to measure the result; 0 trains on all"
			},
			supersededBy: []string{"test_datasets", "num_folds"},
			bounds:       nonNegative,
			check: func(r *resolver) string {
				size := r.spec.ValSetSize
				return when(size >= 1 && size != math.Trunc(size), "%v; expected a fraction below 1 or an integer number of examples", size)
			},
			remote: anyValue,
		},
		{name: "split_by", doc: "none, a random split stratified by class", remote: anyValue},
		{name: "split_seed", role: SelectsRecords, doc: "`seed`", remote: anyValue},
		{
			name:   "num_folds",
			role:   SelectsRecords,
			doc:    "0, none",
			bounds: between(0, MaxFolds),
			check: func(r *resolver) string {
				s := r.spec
				return when(s.NumFolds > 0 && (s.ValSetSize > 0 || len(s.TestDatasets) > 0),
					"%d together with val_set_size or test_datasets; choose one way to make the validation set", s.NumFolds)
			},
			remote: anyValue,
		},
		{
			name:   "fold",
			role:   SelectsRecords,
			doc:    "0, none",
			bounds: between(0, MaxFolds),
			check: func(r *resolver) string {
				s := r.spec
				isOff := s.NumFolds == 0 && s.Fold == 0
				isValid := s.NumFolds >= 2 && s.Fold >= 1 && s.Fold <= s.NumFolds
				return when(!isOff && !isValid,
					"%d with num_folds %d; expected two folds or more, and the number of one of them, from 1", s.Fold, s.NumFolds)
			},
			remote: anyValue,
		},
		{name: "train_share", role: SelectsRecords, doc: "0, all", bounds: between(0, 1), remote: anyValue},
		{
			name: "baseline",
			check: func(r *resolver) string {
				s := r.spec
				hasNoOutput := s.TaskType.Example() == tasks.Pair || s.TaskType == tasks.GRPO
				return when(s.Baseline != "" && hasNoOutput,
					"%s; task_type %s has no output to compare a column with", s.Baseline, s.TaskType)
			},
			outsideIdentity: true,
			remote:          anyValue,
		},
		{
			name:    "on_bad_row",
			value:   "error",
			reason:  "no record is lost unnoticed",
			choices: &choices{supported: []string{"error", "skip"}, spellings: map[string]string{"raise": "error", "drop": "skip"}},
			remote:  anyValue,
		},
		{name: "dataset_exact_deduplication", doc: "false, they are only counted", remote: anyValue},
		{name: "remove_overlap", role: SelectsRecords, value: true, reason: "scores need unseen examples", remote: anyValue},
		{
			name:     "swap",
			complete: func(r *resolver) any { return cmp.Or(r.facts.Files.Swap, r.spec.Swap) },
			remote: func(s job.Spec) string {
				return when(s.Swap != "" && !strings.Contains(s.Swap, "\n"), namesAPath)
			},
		},
	}
}

// ValidationSize returns the default of val_set_size.
func (s Split) ValidationSize() float64 {
	// A language model's loss is a mean over tokens, so a few long examples measure it as well as many short ones. The minimum keeps
	// a single example from deciding it.
	const (
		enoughTokens = 250_000
		minExamples  = 10
	)

	size := validationSizeByCount(s.Examples)
	count := size
	if size < 1 {
		count *= float64(s.Examples)
	}

	if limit := float64(max(minExamples, enoughTokens/max(1, s.MeanTokens))); count > limit {
		return limit
	}
	return size
}

func validationSizeByCount(examples int) float64 {
	switch {
	case examples < 20: // the validation set would be too small to measure anything
		return 0
	case examples < 1000:
		return 0.2
	case examples < 10000:
		return 0.1
	}
	return 1000 // a count, not a fraction: 1000 examples measure an accuracy to within three percentage points
}

// completeDatasets returns the recipe's datasets or test_datasets, with their inferred type and columns filled in.
// A new job takes these from asRead, which holds the same entries as package data completed them while reading the
// files. A resumed job takes them from its checkpoint.
func (r *resolver) completeDatasets(list *key, asRead []job.Dataset) []job.Dataset {
	datasets := r.recipe.datasets(list)

	if saved := r.saved(list); saved.IsValid() {
		begun := saved.Interface().([]job.Dataset)
		if r.facts.Saved != nil && r.facts.Saved.IsUpgraded() {
			datasets = job.WithoutNewEncodings(datasets, begun)
		}
		return job.WithInferred(datasets, begun)
	}

	copy(datasets, asRead)
	return datasets
}

// maxWeights limits the sum of the datasets' weights, which are fractions of the training examples, when other
// datasets must fit into the remaining fraction. The smaller that fraction, the longer an epoch must be to hold them.
const maxWeights = 0.999

func checkDatasets(r *resolver) string {
	datasets := r.spec.Datasets
	replayed, others, hasUnweighted := r.spec.SumWeights()

	switch {
	case len(datasets) == 0:
		return "missing; expected a list of datasets, each with a path"
	case datasets[0].Replay:
		return "the first has replay: true; expected the data of the task first, and what is replayed after it"
	case replayed > maxWeights:
		return fmt.Sprintf("the replayed weights add up to %.4g; expected less than 1, so that a fraction is left for the task", replayed)
	case hasUnweighted && replayed+others > maxWeights:
		return fmt.Sprintf("the weights add up to %.4g; expected less than 1, so that a fraction is left for the datasets without a weight",
			replayed+others)
	}
	return ""
}
