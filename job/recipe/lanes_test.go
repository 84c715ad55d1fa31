package recipe

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"carillon/job"
	"carillon/job/layout"
)

// chats returns the facts of 400 chats for a decoder. They begin with the same prompt, which has no loss.
func chats(width, prompt int, own func(i int) int) Facts {
	var lengths []int
	var sample []layout.Example
	for i := range 400 {
		n := own(i)
		tokens := slices.Concat(make([]int32, prompt), slices.Repeat([]int32{int32(i + 1)}, n))
		labels := slices.Concat(slices.Repeat([]int32{layout.NoLabel}, prompt+n/2), make([]int32, n-n/2))

		lengths = append(lengths, len(tokens))
		sample = append(sample, layout.Example{{Tokens: tokens, Labels: labels}})
	}

	f := facts(width, len(lengths), lengths, 0)
	f.Base.Decoder = true
	f.Base.Context = 1 << 15
	f.Tokens.Mean.Shared = prompt
	f.Tokens.Sample.Examples = sample
	f.Tokens.Epoch.Tokens = len(sample) * f.Tokens.Mean.Whole
	f.Tokens.Longest.Example = slices.Max(lengths)
	return f
}

func about(n int) func(int) int { return func(i int) int { return n/2 + i*37%n } }

const longChats = small + "task_type: causal_lm\nsequence_len: 8192\n"

func TestLanesCountASharedBeginningOnce(t *testing.T) {
	for _, tt := range []struct {
		name, keys string
		facts      Facts
		want       string
	}{
		{"a large model", "batch_size: 32", chats(4096, 1500, about(300)), "8 lanes of 4, sharing 1536"},
		{"its usual batch", "", chats(4096, 1500, about(300)), "8 lanes of 1, sharing 0"},
		{"a small model", "", chats(576, 560, about(30)), "2 lanes of 4, sharing 640"},
		{"a short prompt", "", chats(576, 16, about(30)), "4 lanes of 2, sharing 16"},
		{"too little to share", "batch_size: 16", chats(4096, 16, about(2000)), "16 lanes of 1, sharing 0"},
		{"noise", "neftune_noise_alpha: 5", chats(576, 560, about(30)), "8 lanes of 1, sharing 0"},
	} {
		s := resolved(t, recipeOf(t, longChats+tt.keys), tt.facts)
		if got := fmt.Sprintf("%d lanes of %d, sharing %d", s.Lanes, s.MicroBatchSize, s.Layout.Shared); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestShortPackedLengthsTakeSeveralPasses(t *testing.T) {
	for keys, want := range map[string]int{"": 0, "packed_lengths: [64]": 8} {
		s := resolved(t, recipeOf(t, longChats+"lanes: 2\nmicro_batch_size: 8\n"+keys), chats(576, 0, func(int) int { return 60 }))
		if s.Layout.Passes != want {
			t.Errorf("%q: %d passes, want %d", keys, s.Layout.Passes, want)
		}
	}
}

// Several passes would hold more activations than the memory prediction counts.
func TestTheLargestExampleTakesOnePassHoweverRareItIs(t *testing.T) {
	pair := func(prompt, answer int) (x layout.Example) {
		for token := range int32(2) {
			tokens := slices.Concat(make([]int32, prompt), slices.Repeat([]int32{1000 + token}, answer))
			x = append(x, layout.Text{Tokens: tokens, Labels: make([]int32, len(tokens))})
		}
		return x
	}

	longAnswers := pair(0, 500)
	check := func(name string, sample []layout.Example, largest ...layout.Example) {
		f := chats(576, 0, about(30))
		f.Tokens.Sample.Examples = sample
		f.Tokens.Sample.Largest = largest
		f.Tokens.Longest.Example = 520

		p := resolved(t, recipeOf(t, longChats+"lanes: 8\nmicro_batch_size: 1"), f).Layout
		if passes := len(p.Split(longAnswers, 1)); passes != 1 || p.Passes != 0 {
			t.Errorf("%s: the plan %+v takes %d passes for two texts of 500 tokens", name, p, passes)
		}
	}

	short := slices.Repeat([]layout.Example{pair(20, 10)}, 1000)
	check("outside the sample", short, longAnswers)

	// A simulation draws only half of this sample.
	for at := range 8 {
		check("in the sample", slices.Insert(slices.Clone(short), at, longAnswers), longAnswers)
	}

	longPrompt := pair(500, 20)
	check("beside more tokens, which are shared", slices.Repeat([]layout.Example{longPrompt}, 100), longPrompt, longAnswers)
}

func TestAJobWithoutALayoutKeepsItsAttention(t *testing.T) {
	facts := chats(576, 0, about(600))
	saved := resolved(t, recipeOf(t, longChats), facts)
	if !saved.WantsFlashAttention(nil) {
		t.Error("a new job does not want flash attention")
	}

	saved.Layout = layout.Plan{}
	for _, keys := range []string{"", "flash_attention: false"} {
		s := resolved(t, recipeOf(t, longChats+keys), Facts{Saved: &saved})
		if diff := Differences(s, saved); diff != nil || s.WantsFlashAttention(nil) {
			t.Errorf("%q: wants flash attention: %v; differences %q", keys, s.WantsFlashAttention(nil), diff)
		}
	}
}

func TestLanesHaveLittlePadding(t *testing.T) {
	rareLong := func(i int) int { return 20 + i%9 + 900*(i/399) }

	for name, f := range map[string]Facts{
		"short":    chats(576, 0, about(40)),
		"long":     chats(4096, 0, about(4000)),
		"shared":   chats(576, 560, about(30)),
		"one long": chats(576, 0, rareLong),
	} {
		s := resolved(t, recipeOf(t, longChats+"batch_size: 16"), f)
		if err := s.Layout.Check(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		var tokens, padded int
		for _, load := range SimulateLanes(s, f) {
			tokens += load.Tokens
			padded += s.Layout.Sizes[s.Layout.ShapeFor(load)].Tokens
		}
		if 100*padded > 115*tokens {
			t.Errorf("%s: the sizes %v pad %d tokens to %d", name, s.Layout.Sizes, tokens, padded)
		}
	}
}

func TestKeysThatLimitTheLanesLengths(t *testing.T) {
	f := chats(576, 0, about(100))
	for keys, want := range map[string]string{
		"packed_lengths: [64, 512]": "[{64 0} {512 0}]",
		"packed_lengths: [64]":      "[{64 0} {160 0}]", // The longest example must fit.
		"length_buckets: [8192]":    "[{288 0}]",
	} {
		if got := fmt.Sprint(resolved(t, recipeOf(t, longChats+keys), f).Layout.Sizes); got != want {
			t.Errorf("%s: the sizes are %s, want %s", keys, got, want)
		}
	}
}

func TestTheLayoutFollowsOnlyFromTheDataAndTheBatch(t *testing.T) {
	f := chats(576, 30, about(100))
	want := resolved(t, recipeOf(t, longChats), f).Layout

	for _, keys := range []string{"seed: 7", "nodes: 4", "max_steps: 3", "padding_free: true", "padding_free: false"} {
		r := recipeOf(t, longChats+keys)
		for _, s := range []job.Spec{resolved(t, r, f), resumed(t, r, f)} {
			if !reflect.DeepEqual(s.Layout, want) || want.IsZero() {
				t.Errorf("%s: the layout is %+v, want %+v", keys, s.Layout, want)
			}
		}
	}
}
