package data

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/shard"
)

// lines returns a header and n lines, each with its number in place of %d.
func lines(header, format string, n int) string {
	for i := range n {
		header += fmt.Sprintf(format+"\n", i)
	}
	return header
}

// tokenizedJob is the data of a job, with the spec that was resolved for it.
type tokenizedJob struct {
	*Tokenized
	spec job.Spec
}

// mixed takes a recipe through all steps of a plan.
func mixed(t *testing.T, recipe recipe.Recipe, changes ...string) (*tokenizedJob, error) {
	t.Helper()
	recipe, err := recipe.With(changes...)
	if err != nil {
		t.Fatal(err)
	}

	m := Model{Tokenizer: byteTokenizer(t, end), VocabSize: 1000, ContextLength: 512}
	c, spec, err := planned(t, recipe, m, false)
	if err != nil {
		return nil, err
	}

	tokenized, err := c.Tokenize(t.Context(), spec, m)
	return &tokenizedJob{Tokenized: tokenized, spec: spec}, err
}

func mustMix(t *testing.T, recipe recipe.Recipe, changes ...string) *tokenizedJob {
	t.Helper()
	out, err := mixed(t, recipe, changes...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func recipeFor(t *testing.T, name, text string) recipe.Recipe {
	return recipe.New("base", job.Dataset{Path: file(t, name, text)})
}

func validationRows(t *tokenizedJob) (rows []shard.Example) {
	_ = t.EachRow(context.Background(), "", func(_ int, row Row) error {
		if row.Validation {
			rows = append(rows, row.Example)
		}
		return nil
	})
	return rows
}

func TestReplayLeavesTheTaskAsItIs(t *testing.T) {
	pairs := lines("", `{"prompt":"q%d","completion":"a"}`, 100)
	task := recipeFor(t, "task.jsonl", pairs)
	alone := mustMix(t, task)
	general := file(t, "general.txt", strings.Repeat("word ", 199)+"last")
	with := mustMix(t, task.WithReplay(general, 0.1).WithReplay(file(t, "old.jsonl", pairs), 0.1))

	sameRows := reflect.DeepEqual(validationRows(alone), validationRows(with))
	sameFormat := reflect.DeepEqual(alone.spec.Input, with.spec.Input)
	sameLengths := alone.Report.LongestAnswer == with.Report.LongestAnswer && alone.spec.SequenceLen == with.spec.SequenceLen
	if !sameRows || !sameFormat || !sameLengths || alone.spec.NumEpochs != with.spec.NumEpochs {
		t.Errorf("replay has changed the task:\n%+v\n%+v", alone.spec, with.spec)
	}

	want := []shard.Pool{{Examples: 80, Draws: 80}, {Examples: 1000 / with.spec.SequenceLen, Draws: 10}, {Examples: 80, Draws: 10}}
	if !slices.Equal(with.pools, want) || with.Report.Parts[2].Overlap != 20 || with.Report.EpochRows() != 100 {
		t.Errorf("pools %v, parts %+v; want %v, and the 20 validation records left out", with.pools, with.Report.Parts, want)
	}
}

func TestLongReplayedPairsGetRoom(t *testing.T) {
	task := recipeFor(t, "task.jsonl", lines("", `{"prompt":"q%d","completion":"a"}`, 30))
	got := mustMix(t, task.WithReplay(file(t, "old.jsonl", `{"prompt":"`+strings.Repeat("x", 60)+`","completion":"a"}`), 0.1))
	if !slices.Equal(got.spec.LengthBuckets, []int{64}) || got.Report.Parts[1].Rows != 1 {
		t.Errorf("lengths %v, parts %+v", got.spec.LengthBuckets, got.Report.Parts)
	}
}

func TestARowBelongsToOneWeight(t *testing.T) {
	sets := fmt.Sprintf("datasets=[{path: %s, weight: 0.3}, {path: %s, weight: 0.1}]",
		file(t, "a.jsonl", lines("", `{"text":"aa%d"}`, 10)), file(t, "b.jsonl", lines("", `{"text":"bb%d"}`, 10)))
	for _, strategy := range []string{"bfd", job.Wrapped} {
		got := mustMix(t, recipeFor(t, "x", ""), sets, "sample_packing=true", "sequence_len=12", "val_set_size=0",
			"packing_strategy="+strategy)
		if want := []shard.Pool{{Examples: 4, Draws: 6}, {Examples: 4, Draws: 2}}; !slices.Equal(got.pools, want) {
			t.Errorf("%s: pools %v, want %v", strategy, got.pools, want)
		}
	}
}

// grouped returns a recipe for a table with the strata a and b. counts gives the number of records for a/no, a/yes, b/no
// and b/yes, and the number without a stratum.
func grouped(t *testing.T, counts ...int) recipe.Recipe {
	text := "text,group,label\n"
	for i, cell := range []string{"a,no", "a,yes", "B,no", "b,yes", ",no"} {
		text = lines(text, "some words of text "+strings.Repeat("x", i)+"%d,"+cell, counts[i])
	}
	return recipeFor(t, "x.csv", text)
}

func TestBalanceByMakesClassAndGroupIndependent(t *testing.T) {
	for _, tt := range []struct {
		counts, draws []int
		balance, says string
	}{
		{[]int{10, 40, 30, 20, 0}, []int{20, 30, 20, 30}, "none", "weights from 0.667 to 2"},
		{[]int{10, 40, 30, 20, 0}, []int{25, 25, 25, 25}, "sampling", "2 subgroups"},
		{[]int{10, 40, 30, 20, 7}, []int{7, 20, 30, 20, 30}, "none", "7 examples without a subgroup"},
		{[]int{0, 50, 25, 25, 0}, []int{43, 14, 43}, "none", `no training example of ["a/no"]`},
		{[]int{1, 49, 49, 1, 0}, []int{14, 36, 36, 14}, "none", `["a/no" "b/yes"] (subgroup/class) are too few`},
	} {
		got := mustMix(t, grouped(t, tt.counts...), "balance_by=group", "val_set_size=0", "balance="+tt.balance)

		var draws []int
		for _, p := range got.pools {
			draws = append(draws, p.Draws)
		}
		if text := withWarnings(got.Report); !slices.Equal(draws, tt.draws) || !strings.Contains(text, tt.says) ||
			!slices.Equal(got.spec.Input.Columns(), []string{"text"}) {
			t.Errorf("%v: draws %v, want %v and %q in\n%s", tt.counts, draws, tt.draws, tt.says, text)
		}
	}
}

func TestAClassifierKeepsItsEarlierClasses(t *testing.T) {
	got := mustMix(t, grouped(t, 10, 10, 10, 10, 0).WithReplay(file(t, "old.csv", "text,label\nan old one,YES\nanother one,maybe\n"), 0.2))
	if !slices.Equal(got.spec.Labels, []string{"maybe", "no", "yes"}) {
		t.Errorf("labels %q", got.spec.Labels)
	}
}

func TestBadMixesAreRefused(t *testing.T) {
	classes := grouped(t, 10, 10, 10, 10, 0)
	texts := file(t, "x.jsonl", lines("", `{"text":"a %d"}`, 3))
	for _, tt := range []struct {
		recipe       recipe.Recipe
		change, want string
	}{
		{classes, "balance_by=age", `no column "age"`},
		{classes, "datasets.weight=2", "datasets[0].weight: 2"},
		{classes, "datasets.0.replay=true", "the data of the task first"},
		{grouped(t, 10, 10, 0, 0, 0), "balance_by=group", "it has 1 value"},
		{classes.WithReplay(texts, 0.6).WithReplay("other", 0.4), "seed=1", "add up to 1"},
		{classes.WithReplay(classes.Spec().Datasets[0].Path, 0.1), "method=feature", "uses every example once"},
		{classes.WithReplay(texts, 0.1), "datasets.1.type=completion", "the job is for seq_cls"},
	} {
		if _, err := mixed(t, tt.recipe, tt.change); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v; want %q", tt.change, err, tt.want)
		}
	}
}
