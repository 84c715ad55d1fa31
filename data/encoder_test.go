package data

import (
	"context"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

func TestEveryTaskHasAnEncoder(t *testing.T) {
	for _, task := range tasks.All() {
		if e := encoders[task]; len(e.types) == 0 || e.encode == nil || e.preview == nil || e.describe == nil {
			t.Errorf("%s: expected data/task_%[1]s.go to add an encoder with types, encode, preview and describe", task)
		}
	}
	if len(encoders) != len(tasks.All()) {
		t.Errorf("%d encoders for %d tasks", len(encoders), len(tasks.All()))
	}
}

func TestDefaultTask(t *testing.T) {
	// The second task of each pair is the default for an encoder-decoder.
	for recordType, want := range map[string][2]tasks.Task{
		schema.TypeText:             {tasks.CausalLM, tasks.CausalLM},
		schema.TypePromptCompletion: {tasks.CausalLM, tasks.Seq2SeqLM},
		schema.TypeAlpaca:           {tasks.CausalLM, tasks.Seq2SeqLM},
		schema.TypeSeq2Seq:          {tasks.CausalLM, tasks.Seq2SeqLM},
		schema.TypeInstruction:      {tasks.CausalLM, tasks.CausalLM},
		schema.TypeShareGPT:         {tasks.CausalLM, tasks.CausalLM},
		schema.TypeMessages:         {tasks.CausalLM, tasks.CausalLM},
		schema.TypeClassification:   {tasks.SeqCls, tasks.SeqCls},
		schema.TypeMultiLabel:       {tasks.MultiLabel, tasks.MultiLabel},
		schema.TypeTokenCls:         {tasks.TokenCls, tasks.TokenCls},
		schema.TypeRegression:       {tasks.Regression, tasks.Regression},
	} {
		if got := [2]tasks.Task{DefaultTask(recordType, false), DefaultTask(recordType, true)}; got != want {
			t.Errorf("%s: got %v, want %v", recordType, got, want)
		}
	}
}

// A task that is not the default for its records needs nothing but its encoder: that decides how the columns are read,
// for replayed records too.
func TestARecipeMayNameAnyTaskThatAcceptsItsRecords(t *testing.T) {
	const task tasks.Task = "another_regression"
	addEncoder(task, numberEncoder)
	defer delete(encoders, task)

	spec := job.Spec{
		Data: job.Data{Datasets: []job.Dataset{
			{Path: file(t, "x.csv", "text,label\na,0\nb,1\nc,0\nd,1\n")}, // these look like classes
			{Path: file(t, "old.csv", "text,label\ne,0\nf,1\n"), Replay: true},
		}},
		Objective: job.Objective{TaskType: task},
	}

	c, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}

	got, err := c.Describe(context.Background(), spec, false)
	if err != nil || got.Task != task || got.Datasets[0].Type != schema.TypeRegression {
		t.Errorf("task %s, datasets %+v, err %v", got.Task, got.Datasets, err)
	}
}
