package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// openRecords reads some JSON lines as a new job does, or as a fork of a job with the same recipe if parent is not nil.
func openRecords(t *testing.T, lines []string, keys string, parent *job.Sides) (*Corpus, recipe.Recipe, recipe.Facts) {
	t.Helper()
	path := file(t, "data.jsonl", strings.Join(lines, "\n"))
	r := must(recipe.Parse("r.yaml", fmt.Appendf(nil, "base_model: b\nmethod: lora\ndatasets: [{path: %q}]\n%s", path, keys)))

	var facts recipe.Facts
	if parent != nil {
		facts.Parent = recipe.Parent{Spec: new(r.Spec()), Sides: *parent}
	}
	return must(Open(t.Context(), r, &facts, tasks.Decoder, nil)), r, facts
}

// numberedRecords returns the records with the numbers below n, the newest first.
func numberedRecords(n int) (lines []string) {
	for i := n - 1; i >= 0; i-- {
		lines = append(lines, fmt.Sprintf(`{"prompt": "bell %d", "completion": "rings", "tower": "t%d", "day": "2024-%02d-%02d"}`,
			i, i/3, 1+i/28, 1+i%28))
	}
	return lines
}

func TestAForkKeepsTheSidesOfCorrectedExamples(t *testing.T) {
	const keys = "val_set_size: 0.2"
	parent, _, _ := openRecords(t, numberedRecords(60), keys, nil)

	wasHeldOut := map[string]bool{}
	for _, x := range whole(parent.examples) {
		wasHeldOut[x.Prompt] = x.Validation
	}

	corrected := strings.Split(strings.ReplaceAll(strings.Join(numberedRecords(100), "\n"), "rings", "tolls"), "\n")
	fork, _, _ := openRecords(t, corrected, keys, new(must(parent.Sides(t.Context(), job.Sides{}))))
	for _, x := range whole(fork.examples) {
		if before, isKnown := wasHeldOut[x.Prompt]; isKnown && before != x.Validation {
			t.Errorf("%q has changed sides", x.Prompt)
		}
	}
}

func TestAForkOnAGrownFileKeepsEachExampleOnItsSide(t *testing.T) {
	for _, keys := range []string{
		"val_set_size: 0.2", "val_set_size: 12", "val_set_size: 12\nsplit_by: tower", "val_set_size: 0.2\nsplit_by: day",
		"num_folds: 4\nfold: 2",
	} {
		var parent *job.Sides
		wasHeldOut := map[string]bool{}
		moved := 0

		// The last generation has the data of its parent.
		for _, n := range []int{60, 100, 200, 200} {
			c, r, facts := openRecords(t, numberedRecords(n), keys, parent)
			moved += c.report.Split.Moved

			examples := whole(c.examples)
			for _, x := range examples {
				if before, isKnown := wasHeldOut[x.Prompt]; isKnown && before != x.Validation {
					t.Errorf("%q, %d records: %q has changed sides", keys, n, x.Prompt)
				}
				wasHeldOut[x.Prompt] = x.Validation
			}

			heldOut := c.examples.countValidation()
			if len(examples) != n || heldOut < 12 || heldOut > n/2 || (keys == "val_set_size: 12" && heldOut != 12) {
				t.Errorf("%q: %d of %d examples are held out, from %d records", keys, heldOut, len(examples), n)
			}

			// A resumed job has only its spec.
			spec := r.Spec()
			spec.Fork = facts.Parent.Fork
			again := must(Load(t.Context(), spec, nil))
			if must(again.Hashes(t.Context())).Examples != must(c.Hashes(t.Context())).Examples {
				t.Errorf("%q, %d records: the spec gives other examples", keys, n)
			}

			parent = new(must(c.Sides(t.Context(), facts.Parent.Sides)))
		}

		if moved == 0 {
			t.Errorf("%q: no example was moved, so this case tests nothing", keys)
		}
	}
}

func TestOverlapIsRemovedByDefault(t *testing.T) {
	const poem = `{"prompt": "Write a poem.", "completion": "Number %d."}`
	var poems []string
	for i := range 40 {
		poems = append(poems, fmt.Sprintf(poem, i))
	}

	for _, tt := range []struct {
		name        string
		train, test []string
		keys        string
		wantTrained int
		wantErr     string
	}{
		{name: "some are repeated", train: numberedRecords(20), test: numberedRecords(5), wantTrained: 15},
		{name: "they may be kept", train: numberedRecords(20), test: numberedRecords(5), keys: "remove_overlap: false", wantTrained: 20},
		{name: "nearly all", train: numberedRecords(20), test: numberedRecords(18), wantTrained: 2, wantErr: "18 of the 20 training"},
		{name: "as asked", train: numberedRecords(20), test: numberedRecords(18), keys: "remove_overlap: true", wantTrained: 2},
		{name: "a generic prompt", train: poems[:30], test: poems[28:], wantTrained: 28},
	} {
		keys := fmt.Sprintf("test_datasets: [{path: %q}]\n%s", file(t, "test.jsonl", strings.Join(tt.test, "\n")), tt.keys)
		c, r, _ := openRecords(t, tt.train, keys, nil)

		if got := c.Len() - len(tt.test); got != tt.wantTrained {
			t.Errorf("%s: %d examples are trained on, want %d", tt.name, got, tt.wantTrained)
		}
		if err := c.CheckOverlap(r); (err != nil) != (tt.wantErr != "") || !strings.Contains(fmt.Sprint(err), tt.wantErr) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.wantErr)
		}
	}
}

func TestAnotherSystemMessageHidesNoLeakUnlessItIsTheDocument(t *testing.T) {
	conversation := func(system, question, answer string) schema.Example {
		messages := []chat.Message{{Role: "user", Content: question}, {Role: "assistant", Content: answer}}
		return schema.Example{Type: schema.TypeMessages, Messages: chat.WithSystem(system, messages)}
	}

	c := corpusOf(
		conversation("Be brief.", "How many bells?", "Seven."),
		conversation("Mail 1", "Is it spam?", "No."),
		conversation("Mail 2", "Is it spam?", "No."),
		conversation("Mail 3", "Is it spam?", "No."),
	)
	got := must(c.Trained(t.Context(), []schema.Example{
		conversation("Be brief and kind.", "How many bells?", "Seven."),
		conversation("Mail 3", "Is it spam?", "No."),
		conversation("Mail 4", "Is it spam?", "No."),
	}))
	if want := []bool{true, true, false}; !slices.Equal(got, want) {
		t.Errorf("trained: %v; want %v", got, want)
	}
}
