package data

import (
	"testing"

	"carillon/data/schema"
	"carillon/job"
)

func TestEveryTaskHasAnEncoder(t *testing.T) {
	for _, task := range job.Tasks() {
		if e := encoders[task]; len(e.types) == 0 || e.encode == nil || e.preview == nil || e.describe == nil {
			t.Errorf("%s: expected data/task_%[1]s.go to add an encoder with types, encode, preview and describe", task)
		}
	}
	if len(encoders) != len(job.Tasks()) {
		t.Errorf("%d encoders for %d tasks", len(encoders), len(job.Tasks()))
	}
}

func TestDefaultTask(t *testing.T) {
	for recordType, want := range map[string][2]job.Task{ // for other models, and for an encoder-decoder
		schema.TypeText:             {job.CausalLM, job.CausalLM},
		schema.TypePromptCompletion: {job.CausalLM, job.Seq2SeqLM},
		schema.TypeAlpaca:           {job.CausalLM, job.Seq2SeqLM},
		schema.TypeSeq2Seq:          {job.CausalLM, job.Seq2SeqLM},
		schema.TypeInstruction:      {job.CausalLM, job.CausalLM},
		schema.TypeShareGPT:         {job.CausalLM, job.CausalLM},
		schema.TypeMessages:         {job.CausalLM, job.CausalLM},
		schema.TypeClassification:   {job.SeqCls, job.SeqCls},
		schema.TypeMultiLabel:       {job.MultiLabel, job.MultiLabel},
		schema.TypeTokenCls:         {job.TokenCls, job.TokenCls},
		schema.TypeRegression:       {job.Regression, job.Regression},
	} {
		if got := [2]job.Task{DefaultTask(recordType, false), DefaultTask(recordType, true)}; got != want {
			t.Errorf("%s: got %v, want %v", recordType, got, want)
		}
	}
}

// A task that is not the default for its records needs nothing but its encoder: that decides how the columns are read,
// for replayed records too.
func TestARecipeMayNameAnyTaskThatAcceptsItsRecords(t *testing.T) {
	const task job.Task = "another_regression"
	addEncoder(task, numberEncoder)
	defer delete(encoders, task)
	spec := job.Spec{TaskType: task, Datasets: []job.Dataset{
		{Path: file(t, "x.csv", "text,label\na,0\nb,1\nc,0\nd,1\n")}, // these look like classes
		{Path: file(t, "old.csv", "text,label\ne,0\nf,1\n"), Replay: true},
	}}
	c, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.Resolve(spec, false)
	if err != nil || got.TaskType != task || got.Datasets[0].Type != schema.TypeRegression {
		t.Errorf("task %s, datasets %+v, err %v", got.TaskType, got.Datasets, err)
	}
}
