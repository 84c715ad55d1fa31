package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

func TestParseBenchmark(t *testing.T) {
	b, ok := parseBenchmark("BenchmarkGradientAgainstBare/lora-2 \t 1\t 900 ns/op\t 41.5 ms/step\t 0.98 of-bare\n")
	if !ok || b.name != "GradientAgainstBare/lora" || b.values["ms/step"] != 41.5 || b.values["of-bare"] != 0.98 {
		t.Errorf("read as %+v, %v", b, ok)
	}

	for _, line := range []string{"", "ok  \tcarillon/model\t1.0s", "BenchmarkX", "BenchmarkX-2 1 two ns/op", "goos: linux"} {
		if b, ok := parseBenchmark(line); ok {
			t.Errorf("%q is read as %+v", line, b)
		}
	}
}

func TestWindowsLeaveOutEvaluationsAndCheckpoints(t *testing.T) {
	spec := job.Spec{EvalSteps: 6, SaveSteps: 9}
	if got, err := windows(spec, 17, 2, 4); err != nil || !slices.Equal(got, []uint64{2, 6, 9, 12}) {
		t.Errorf("windows begin after %v, %v", got, err)
	}
	if got, err := windows(spec, 16, 2, 5); err == nil {
		t.Errorf("windows begin after %v, so one has the last step", got)
	}
}

func TestTheSideThatBeginsChanges(t *testing.T) {
	var order string
	side := func(name string, wall float64) func(int) (usage, error) {
		return func(int) (usage, error) {
			order += name
			return usage{wall: wall}, nil
		}
	}

	all, err := inTurns(3, side("o", 1), side("t", 4))
	if share := all.cell("%.2f", pair.share); err != nil || order != "ottoot" || share != "0.25" {
		t.Errorf("order %s, share %s, %v", order, share, err)
	}
}

func TestARatioHasItsMedianAndItsRange(t *testing.T) {
	peer := usage{wall: 4}
	all := pairs{{usage{wall: 5}, peer}, {usage{wall: 1}, peer}, {usage{wall: 2}, peer}}

	if got, want := all.ratio(pair.share), "0.50 (0.25 to 1.25)"; got != want {
		t.Errorf("got %s; want %s", got, want)
	}
}

func TestAnAnswerCountsOnlyIfItIsTheSameAndComesTokenByToken(t *testing.T) {
	for written, ok := range map[string]bool{
		"A| b| c|\n": true, "A| b c\n": true, "A b| c|\n": false, "A| x| c|\n": false, "A| b|\n": false, "A| b| c| d": false,
	} {
		var writes []io.Reader
		for text := range strings.SplitSeq(written, "|") {
			writes = append(writes, strings.NewReader(text))
		}
		if _, err := timeAnswer(io.MultiReader(writes...), []string{"A", " b", " c"}); (err == nil) != ok {
			t.Errorf("%q: %v", written, err)
		}
	}
}

// test/bench/methods.py makes the same batch.
func TestShapeInput(t *testing.T) {
	for _, s := range append(slices.Clip(shapes), llama) {
		in := s.input()
		if len(in.Tokens) != s.rows*s.length || in.Tokens[0] != 14 || in.Tokens[4] != 1+(13+4*7919)%30000 {
			t.Errorf("%s: tokens %v", s.name, in.Tokens[:5])
		}

		switch {
		case s.name == "bert":
			if !slices.Equal(in.Targets[:3], []int32{0, 1, 0}) {
				t.Errorf("classes %v", in.Targets)
			}
		case s.target > 0:
			if in.DecoderTokens[0] != 0 || in.DecoderTokens[1] != in.Targets[0] || in.DecoderTokens[s.target] != 0 {
				t.Errorf("the decoder's input is %v", in.DecoderTokens)
			}
		}
	}
}

func TestSameLoss(t *testing.T) {
	if err := sameLoss("lora", stepReport{Loss: 2.00001}, stepReport{Loss: 2}); err != nil {
		t.Error(err)
	}
	if err := sameLoss("full", stepReport{Loss: 2.1}, stepReport{Loss: 2}); err == nil {
		t.Error("losses 2.1 and 2 are accepted as equal")
	}
	if err := sameLoss("prompt", stepReport{Trained: 3}, stepReport{Trained: 4}); err == nil {
		t.Error("3 and 4 trained parameters are accepted as equal")
	}
	if err := sameLoss("prompt", stepReport{Loss: 2.1}, stepReport{Loss: 2}); err != nil {
		t.Errorf("prompts start from other random values, so their losses may differ: %v", err)
	}
}

func TestThePeerGetsTheExamplesOfAllLanes(t *testing.T) {
	var examples []shard.Example
	for length := 2; length < 6; length++ {
		tokens := slices.Repeat([]int32{1}, length)
		examples = append(examples, shard.Example{Tokens: tokens, Labels: tokens})
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	if _, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 2}, examples); err != nil {
		t.Fatal(err)
	}
	set, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()

	var peer trainerJob
	peer.Spec.Batching = job.Batching{Lanes: 2, MicroBatchSize: 2, LengthBuckets: []int{8}, PaddingFree: true, PackedLengths: []int{16}}
	peer.Spec.MaxSteps = 1
	peer.addExamples(set)

	var lengths []int
	for _, e := range peer.Steps[0] {
		lengths = append(lengths, len(e.Tokens))
	}
	slices.Sort(lengths)
	if want := []int{2, 3, 4, 5}; !slices.Equal(lengths, want) {
		t.Errorf("the examples have the lengths %v; want %v", lengths, want)
	}
}
