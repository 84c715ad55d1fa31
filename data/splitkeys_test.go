package data

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
)

func TestRecordsWithOnePromptStayTogether(t *testing.T) {
	const (
		prompts  = 30
		each     = 4
		question = `{"role": "user", "content": "Why $Q?"}`
		answer   = `{"role": "assistant", "content": "So $A."}`
	)

	for name, layout := range map[string]string{
		"preferences":      `{"prompt": "Why $Q?", "chosen": "So $A.", "rejected": "No $A."}`,
		"implicit prompts": `{"chosen": "Why $Q? So 0 it is.", "rejected": "Why $Q? So $A or not."}`,
		"chat preferences": `{"prompt": [` + question + `], "chosen": [` + answer + `], "rejected": "No $A."}`,
		"completions":      `{"prompt": "Why $Q?", "completion": "So $A."}`,
		"instructions":     `{"instruction": "Why $Q?", "output": "So $A."}`,
		"conversations":    `{"messages": [` + strings.Join([]string{question, answer, question, answer}, ",") + `]}`,
		"dialogues":        `{"chosen": "Human: Why $Q? Assistant: So $A it is.", "rejected": "Human: Why $Q? Assistant: So $A or not."}`,
		"rated answers":    `{"sentence1": "Why does bell $Q ring?", "sentence2": "So $A it is.", "score": $Q.$A}`,
		"personas": `{"messages": [{"role": "system", "content": "Be $A."}, ` + question +
			`, {"role": "assistant", "content": "So."}]}`,
		"ratings": `{"text": "Why does the bell number $Q ring?", "score": $Q.$A}`,
	} {
		var lines strings.Builder
		for i := range prompts * each {
			fmt.Fprintln(&lines, strings.NewReplacer("$Q", strconv.Itoa(i/each), "$A", strconv.Itoa(i%each)).Replace(layout))
		}

		for _, keys := range []job.Data{{ValSetSize: 0.2}, {NumFolds: 5, Fold: 1}} {
			keys.Datasets = []job.Dataset{{Path: file(t, "data.jsonl", lines.String())}}
			c, err := Load(t.Context(), job.Spec{Data: keys}, nil)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}

			for i, x := range whole(c.examples) {
				if x.Validation != c.examples[i-i%each].Validation {
					t.Fatalf("%s, %d folds: prompt %d is on both sides", name, keys.NumFolds, i/each)
				}
			}
			if warnings := c.Sources()[0].Reading.Warnings; name == "preferences" && warnings != nil {
				t.Errorf("several pairs for a prompt give the warnings %q", warnings)
			}
		}
	}
}

func TestAGenericPromptIsDivided(t *testing.T) {
	var examples []schema.Example
	for i := range 100 {
		examples = append(examples, schema.Example{Prompt: "Write a poem.", Completion: strconv.Itoa(i)})
	}

	if err := splitExamples(examples, 0.1, 1); err != nil || countValidation(examples) != 10 {
		t.Errorf("%d validation examples, want 10; %v", countValidation(examples), err)
	}
}

func TestALargeGroupDoesNotFillTheValidationSet(t *testing.T) {
	for seed := range uint64(30) {
		examples := groups(append(slices.Repeat([]int{2}, 25), 50)...)

		if err := splitExamples(examples, 0.2, seed); err != nil || countValidation(examples) != 20 {
			t.Errorf("seed %d: %d validation examples, want 20; %v", seed, countValidation(examples), err)
		}
	}
}

func TestTooFewValidationGroupsAreReported(t *testing.T) {
	for want, sizes := range map[string][]int{
		"":                            {80, 4, 4, 3, 3, 3, 3},
		"holds out only 2 groups":     {80, 10, 10},
		"has 15 of the 20 validation": {80, 15, 1, 1, 1, 1, 1},
	} {
		examples := setOf(groups(sizes...)...)
		report := Report{ReadReport: ReadReport{Split: ValidationSplit{byDate: true}}}
		if err := report.Split.holdOut(&examples, ReadSettings{Data: job.Data{ValSetSize: 20, SplitBy: "day"}}); err != nil {
			t.Fatal(err)
		}

		got := strings.Join(report.Warnings(), "\n")
		if !strings.Contains(got, want) || strings.Contains(got, "split_by") != (want != "") {
			t.Errorf("%v: %q, want %q", sizes, got, want)
		}
	}
}

func TestAMirroredScoredPairIsOverlap(t *testing.T) {
	for typ, want := range map[string]int{schema.TypeRegression: 1, schema.TypeClassification: 0} {
		c := corpusOf(
			schema.Example{Type: typ, Text: "a", Text2: "b"},
			schema.Example{Type: typ, Text: "b", Text2: "a", Validation: true},
		)

		must(0, c.checkOverlap(t.Context(), false))
		if got := c.report.Overlap; got != want {
			t.Errorf("%s: overlap %d, want %d", typ, got, want)
		}
	}
}
