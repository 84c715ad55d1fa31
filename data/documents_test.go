package data

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// resolvedFor loads and resolves JSONL records for a task, with an encoder as the base model.
func resolvedFor(t *testing.T, task tasks.Task, records string, validation float64) (*Corpus, job.Spec, error) {
	d := job.Dataset{Path: file(t, "a.jsonl", records)}
	spec := job.Spec{Datasets: []job.Dataset{d}, ValSetSize: validation, TaskType: task}
	c, err := loadFor(t.Context(), spec, tasks.Encoder, nil)
	if err == nil {
		spec, err = resolve(c, spec, false)
	}
	return c, spec, err
}

func TestQueriesAndDocuments(t *testing.T) {
	for _, tt := range []struct {
		task         tasks.Task
		record, want string
	}{
		{"", `{"anchor": "a", "positive": "b"}`, "embedding a [b] []"},
		{"", `{"query": "a", "pos": ["b", "c"], "neg": ["d"]}`, "embedding a [b c] [d]"},
		{"", `{"query": "a", "positive": "b", "negative_1": "c", "negative_2": null, "negative_3": "d"}`, "a [b] [c d]"},
		{"", `{"query": "a", "positive": "b", "negative_0": "c", "negative_1": "d"}`, "a [b] [c d]"},
		{"", `{"query": "a", "positive": "b", "hard_negative": "c"}`, "a [b] [c]"},
		{tasks.Embedding, `{"sentence1": "where is it", "sentence2": "it is not here", "score": 0.5}`, "set task_type: similarity"},
		{tasks.Embedding, `{"query": "where is it", "answer": "it is not here", "label": 0}`, "set task_type: similarity"},
		{tasks.Embedding, `{"answer": "it is in the tower", "question": "where is it"}`, "where is it [it is in the tower] []"},
		{"", `{"query": "a", "pos": "b", "neg": ["c", 7]}`, `a.jsonl:1: field "neg" has 7; expected a text`},
		{"", `{"query": "a", "pos": "b", "neg": "b"}`, `field "neg" has "b", as "pos" does`},
		{tasks.Reranker, `{"query": "a", "pos": "b"}`, "needs negatives"},
	} {
		c, spec, err := resolvedFor(t, tt.task, tt.record, 0)
		got := fmt.Sprint(err)
		if err == nil {
			x := whole(c.examples)[0]
			got = fmt.Sprintln(spec.TaskType, x.Text, x.Positives, x.Negatives)
		}

		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: %s, want %s", tt.record, got, tt.want)
		}
	}
}

func TestTextsArePairedWithinTheirClassAndSplit(t *testing.T) {
	var lines []string
	for i := range 30 {
		lines = append(lines, fmt.Sprintf(`{"text": "text number %d", "label": "c%d"}`, i, i%3))
	}

	var orders [2]map[string]string
	for i := range orders {
		slices.Reverse(lines)
		c, _, err := resolvedFor(t, tasks.Embedding, strings.Join(lines, "\n"), 9)
		if err != nil {
			t.Fatal(err)
		}

		orders[i] = map[string]string{}
		for _, x := range whole(c.examples) {
			all := whole(c.examples)
			other := all[slices.IndexFunc(all, func(y schema.Example) bool { return y.Text == x.Positives[0] })]
			if other.Text == x.Text || other.Label != x.Label || other.Validation != x.Validation {
				t.Errorf("%+v is paired with %+v", x, other)
			}
			orders[i][other.Text] = x.Text
		}
	}

	if len(orders[0]) != len(lines) || !maps.Equal(orders[0], orders[1]) {
		t.Errorf("the pairs are %v and %v, want each text as a positive in any order of the file", orders[0], orders[1])
	}
}

func TestTheCandidatesOfAQueryStayTogether(t *testing.T) {
	var lines string
	for i := range 40 {
		lines += fmt.Sprintf(`{"query": "where is bell %d", "answer": "in tower %d", "label": %d}`+"\n", i/4, i, i%4)
	}

	c, spec, err := resolvedFor(t, tasks.Reranker, lines, 8)
	if err != nil || spec.Input.Unit.Std != 3 {
		t.Fatalf("the unit is %v: %v", spec.Input.Unit, err)
	}

	for i, x := range whole(c.examples) {
		if x.Validation != c.examples[i/4*4].Validation {
			t.Errorf("%s is apart from the first record of its query", x.From)
		}
	}
}

func TestUnusedTextsBesideDocumentsAndAnswers(t *testing.T) {
	for _, fields := range []string{`"query": "a", "positive": "b"`, `"prompt": "a", "chosen": "b", "rejected": "c"`} {
		c, _, err := resolvedFor(t, "", `{`+fields+`, "background": "the bell is in the tower"}`, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Sources()[0].Reading.Warnings); !strings.Contains(got, `["background"] are not used`) {
			t.Errorf("%s: warnings %s", fields, got)
		}
	}
}
