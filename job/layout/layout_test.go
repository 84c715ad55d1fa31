package layout

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func textOf(letters string) (t Text) {
	for _, letter := range letters {
		t.Tokens = append(t.Tokens, letter)
		t.Labels = append(t.Labels, NoLabel)
	}
	return t
}

func TestTheExampleOfThePackage(t *testing.T) {
	shape := Shape{Rows: 1, Size: Size{Tokens: 9}, Texts: 3, Shared: 9}
	l := shape.Pass([]Text{textOf("xy"), textOf("abef"), textOf("abcd")}).Input

	got := fmt.Sprint(string(l.Tokens[:8]), l.Depths, l.Ends, l.Counts, l.Last)
	if want := "abcdefxy[0 1 2 3 2 3 0 1 0] [6 6 4 4 6 6 8 8 9] [2 2 1 1 1 1 1 1 0] [7 5 3]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// drawTexts returns texts from a tiny vocabulary, so that many begin alike, and some are equal.
func drawTexts(t *rapid.T, longest int) []Text {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Text {
		n := rapid.IntRange(1, longest).Draw(t, "length")
		return Text{
			Tokens: rapid.SliceOfN(rapid.SampledFrom([]int32{1, 1, 1, 1, 1, 2}), n, n).Draw(t, "tokens"),
			Labels: rapid.SliceOfN(rapid.SampledFrom([]int32{NoLabel, NoLabel, NoLabel, NoLabel, NoLabel, 1}), n, n).Draw(t, "labels"),
		}
	}), 1, 20).Draw(t, "texts")
}

// Whatever the plan is, each text is in one pass, its last token sees exactly its own, and it has a slot that holds it whole.
func TestPassesHoldEachTextOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const longest = 40
		texts := drawTexts(t, longest)
		plan := Plan{
			Sizes:   []Size{{Tokens: 24}, {Tokens: rapid.IntRange(longest, 200).Draw(t, "size")}},
			Longest: Size{Tokens: longest},
			Texts:   rapid.IntRange(1, 20).Draw(t, "most texts"),
			Shared:  rapid.IntRange(0, longest).Draw(t, "shared"),
		}

		next := 0
		for _, p := range plan.Pack(texts, 1) {
			if p.First != next {
				t.Fatalf("a pass begins with text %d, want %d", p.First, next)
			}
			next += len(p.Input.Places)
			checkPass(t, p, texts[p.First:next])
		}
		if next != len(texts) {
			t.Fatalf("the passes have %d texts of %d", next, len(texts))
		}
	})
}

func checkPass(t *rapid.T, p Pass, texts []Text) {
	l := p.Input
	counts := make([]int32, p.Tokens)

	for i, text := range texts {
		var seen []int32
		var own Text
		for k := range l.Last[i] + 1 {
			if l.Last[i] < l.Ends[k] {
				seen = append(seen, k)
				own = Text{Tokens: append(own.Tokens, l.Tokens[k]), Labels: append(own.Labels, l.Labels[k])}
				counts[k]++
			}
		}
		if fmt.Sprint(own) != fmt.Sprint(text) || !slices.Equal(seen, l.Places[i]) {
			t.Fatalf("text %d is %v at %v, but its last token sees %v at %v", i, text, l.Places[i], own, seen)
		}
	}

	load := LoadOf(texts, p.Shared)
	if tokens := p.Tokens - countOf(counts, 0); !slices.Equal(counts, l.Counts) || tokens != load.Tokens || l.NumLabels != load.Labels {
		t.Fatalf("the counts are %v with %d labels; want %v, and %+v", l.Counts, l.NumLabels, counts, load)
	}
	if p.Shape.Input().Slots == nil {
		return
	}

	var inSlots []string
	cells := l.SlotTokens
	for _, slots := range p.Shape.Input().Slots {
		for range slots.Rows {
			if cells[0] < int32(p.Tokens) {
				inSlots = append(inSlots, fmt.Sprint(cells[:l.SlotLengths[len(inSlots)]]))
			}
			cells = cells[slots.Len:]
		}
	}
	for _, places := range l.Places {
		if !slices.Contains(inSlots, fmt.Sprint(places)) || l.SlotTokens[l.Cells[places[0]]] != places[0] {
			t.Fatalf("the slots have %v, but not %v", inSlots, places)
		}
	}
}

func countOf(all []int32, x int32) int {
	return len(all) - len(slices.DeleteFunc(slices.Clone(all), func(y int32) bool { return y == x }))
}

func TestSlotsHalveTheirLength(t *testing.T) {
	for want, shape := range map[string]Shape{
		"[{1 8192} {2 4096} {4 2048} {8 1024}]": {Size: Size{Tokens: 8192}, Texts: 15, Longest: Size{Tokens: 8192}},
		"[{4 2048}]":                            {Size: Size{Tokens: 8192}, Texts: 4, Longest: Size{Tokens: 2048}},
		"[{7 1920}]":                            {Size: Size{Tokens: 2816}, Texts: 7, Longest: Size{Tokens: 1920}, Shared: 1536},
	} {
		if got := fmt.Sprint(shape.Input().Slots); got != want {
			t.Errorf("%+v has the slots %s, want %s", shape, got, want)
		}
	}
}

func TestBalancedLanesAreAboutEquallyLong(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var examples []Example
		longest := 0
		for _, text := range drawTexts(t, 100) {
			examples = append(examples, Example{text})
			longest = max(longest, len(text.Tokens))
		}

		lanes := rapid.IntRange(1, 9).Draw(t, "lanes")
		each := (len(examples) + lanes - 1) / lanes
		plan := Plan{Examples: rapid.SampledFrom([]int{each, len(examples)}).Draw(t, "most examples")}

		var tokens, all []int
		for _, lane := range plan.Balance(examples, lanes) {
			if len(lane) > plan.Examples {
				t.Fatalf("a lane has %d examples", len(lane))
			}

			all = append(all, lane...)
			tokens = append(tokens, 0)
			for _, i := range lane {
				tokens[len(tokens)-1] += len(examples[i][0].Tokens)
			}
		}

		slices.Sort(all)
		isDescending := slices.IsSortedFunc(tokens, func(a, b int) int { return b - a })
		isEven := tokens[0]-tokens[lanes-1] <= longest || plan.Examples < len(examples)
		if !slices.Equal(all, sequence(len(examples))) || !isDescending || !isEven {
			t.Errorf("the lanes have the examples %v, and %v tokens", all, tokens)
		}
	})
}

func TestExamplesWithOneBeginningMeet(t *testing.T) {
	var examples []Example
	for _, letters := range []string{"aaaaaaaa123", "bbbbbbbb123", "bbbbbbbb45", "aaaaaaaa45", "bbbbbbbb6", "aaaaaaaa6"} {
		examples = append(examples, Example{textOf(letters)})
	}

	got := fmt.Sprint(Plan{Examples: 5, Shared: 20}.Balance(examples, 2))
	if want := "[[0 3 5] [1 2 4]]"; got != want {
		t.Errorf("the lanes have the examples %s, want %s", got, want)
	}
}

func TestInconsistentPlansAreRefused(t *testing.T) {
	for name, change := range map[string]func(*Plan){
		"":                      func(*Plan) {},
		"no size":               func(p *Plan) { p.Sizes = []Size{} },
		"an empty size":         func(p *Plan) { p.Sizes[0].Tokens = 0 },
		"a larger first size":   func(p *Plan) { p.Sizes[0].Tokens = 99 },
		"a longer text":         func(p *Plan) { p.Longest.Tokens = 99 },
		"targets in one size":   func(p *Plan) { p.Sizes[1].Targets = 8 },
		"no texts":              func(p *Plan) { p.Texts = 0 },
		"a negative chunk size": func(p *Plan) { p.Chunk = -1 },
	} {
		p := Plan{Sizes: []Size{{Tokens: 8}, {Tokens: 16}}, Longest: Size{Tokens: 12}, Examples: 2, Texts: 2}
		change(&p)
		if err := p.Check(); (err == nil) != (name == "") {
			t.Errorf("a plan with %q: %v", name, err)
		}
	}
}
