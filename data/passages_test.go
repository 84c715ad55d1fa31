package data

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// textLines returns the lines with some numbers. Every fortieth is followed by the same notice.
func textLines(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "bell %d%s\n", i, strings.Repeat(" rings", i*i%17))
		if i%40 == 0 {
			b.WriteString(strings.Repeat("All rights are reserved.\n", 12))
		}
	}
	return b.String()
}

// openText reads a plain text as a new job does, or as a fork of a job with the same recipe if parent is not nil.
func openText(t *testing.T, text string, parent *job.Sides, keys ...string) (*Corpus, job.Spec) {
	t.Helper()
	r := must(recipe.New("base", job.Dataset{Path: file(t, "book.txt", text)}).With(append(keys, "val_set_size=0.2")...))

	var facts recipe.Facts
	if parent != nil {
		facts.Parent = recipe.Parent{Spec: new(r.Spec()), Sides: *parent}
	}
	c := must(Open(t.Context(), r, &facts, tasks.Decoder, nil))

	spec := r.Spec()
	spec.RemoveOverlap = true
	spec.Fork = facts.Parent.Fork
	return c, spec
}

// sidesOfLines says for each numbered line whether it is held out.
func sidesOfLines(c *Corpus) map[string]bool {
	isHeldOut := map[string]bool{}
	for _, x := range whole(c.examples) {
		for line := range strings.Lines(x.Text) {
			if strings.HasPrefix(line, "bell") {
				isHeldOut[line] = x.Validation
			}
		}
	}
	return isHeldOut
}

func TestAForkKeepsTheSidesOfAPlainTextThatHasChanged(t *testing.T) {
	const n = 6000

	parent, _ := openText(t, textLines(1000, n), nil)
	parentSides := must(parent.Sides(t.Context(), job.Sides{}))
	wasHeldOut := sidesOfLines(parent)

	for name, text := range map[string]string{
		"a little at the front": textLines(900, n),
		"much at the front":     textLines(0, n),
		"in the middle":         textLines(1000, 2500) + textLines(n, n+100) + textLines(2500, n),
		"at the end":            textLines(1000, n+2000),
		"a part is removed":     textLines(1000, 1100) + textLines(1200, n),
		"words are corrected":   strings.ReplaceAll(textLines(1000, n), "77 rings", "77 tolls and rings"),
	} {
		sides := parentSides

		// The second generation has the text of the first.
		var hashes []Hashes
		for range 2 {
			fork, spec := openText(t, text, &sides)

			var read strings.Builder
			for _, x := range whole(fork.examples) {
				read.WriteString(x.Text)
				if x.Record.Fields["text"] != x.Text {
					t.Errorf("%s: %s has another text than its record", name, x.From)
				}
			}
			if read.String() != text {
				t.Fatalf("%s: the examples are not the text", name)
			}

			changed := 0
			for line, isHeldOut := range sidesOfLines(fork) {
				if before, isKnown := wasHeldOut[line]; isKnown && before != isHeldOut {
					changed++
				}
			}
			if changed > 0 {
				t.Errorf("%s: %d lines have changed sides", name, changed)
			}

			trained, isCertain := TrainedBySides(sides, must(fork.Validation(t.Context())))
			if slices.Contains(trained, true) || !isCertain {
				t.Errorf("%s: the parent seems to have trained on the validation set: %v, certain: %v", name, trained, isCertain)
			}

			// A resumed job has only its spec.
			hashes = append(hashes, must(fork.Hashes(t.Context())), must(must(Load(t.Context(), spec, nil)).Hashes(t.Context())))
			sides = must(fork.Sides(t.Context(), sides))
		}

		if slices.ContainsFunc(hashes, func(h Hashes) bool { return h.Examples != hashes[0].Examples }) {
			t.Errorf("%s: a fork's spec, or its own fork, gives other examples", name)
		}
	}
}

func TestAForkOnTheSameTextHasTheSameExamples(t *testing.T) {
	text := textLines(0, 10_000)
	parent, _ := openText(t, text, nil, "train_share=0.5")
	fork, spec := openText(t, text, new(must(parent.Sides(t.Context(), job.Sides{}))), "train_share=0.5")

	if must(fork.Hashes(t.Context())).Examples != must(parent.Hashes(t.Context())).Examples {
		t.Errorf("the fork has other examples: %+v", spec.Fork.SplitChanges)
	}
}

func TestSwappedCopiesMakeNoTextBoilerplate(t *testing.T) {
	text := textLines(0, 1000) + "the tenor\n" + textLines(1000, 2000) + "a tenor\n" + textLines(2000, 3000)
	plain, _ := openText(t, text, nil)
	swapped, _ := openText(t, text, nil)

	err := swapped.report.Swapped.add(t.Context(), &swapped.examples, job.Data{Swap: "tenor, treble, bass, alto\n"})
	if err != nil || swapped.Len() < plain.Len()+3 {
		t.Fatalf("%d examples have become %d: %v", plain.Len(), swapped.Len(), err)
	}

	if got, want := must(swapped.examples.anchors(t.Context())), must(plain.examples.anchors(t.Context())); !reflect.DeepEqual(got, want) {
		t.Errorf("there are %d trained anchors, and %d without copies", len(got.Trained), len(want.Trained))
	}
}

func TestACommonBeginningIsNoTrainedText(t *testing.T) {
	document := func(i int) schema.Example {
		return schema.Example{Type: schema.TypeText, Text: strings.Repeat("All rights are reserved. ", 24) + fmt.Sprint("bell ", i)}
	}
	sides := must(corpusOf(document(1), document(2), document(3)).Sides(t.Context(), job.Sides{}))

	if trained, _ := TrainedBySides(sides, []schema.Example{document(3), document(4)}); !slices.Equal(trained, []bool{true, false}) {
		t.Errorf("trained: %v", trained)
	}
}

func TestSidesKnowATrainedTextThatIsDividedElsewhere(t *testing.T) {
	parent, _ := openText(t, textLines(1000, 6000), nil)
	other, _ := openText(t, textLines(900, 6000), nil)

	trained, isCertain := TrainedBySides(must(parent.Sides(t.Context(), job.Sides{})), must(other.Validation(t.Context())))
	if !slices.Contains(trained, true) || !isCertain {
		t.Errorf("trained: %v, certain: %v", trained, isCertain)
	}
}
