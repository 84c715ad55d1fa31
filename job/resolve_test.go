package job

import (
	"reflect"
	"testing"

	"carillon/job/tasks"
)

func TestWithResolvedTakesUnsetKeysFromTheSavedSpec(t *testing.T) {
	saved := Spec{
		Tokenization: Tokenization{ExcessLengthStrategy: "truncate"},
		Objective:    Objective{TaskType: tasks.SeqCls, Labels: []string{"no", "yes"}, ClassWeights: []float64{1, 2}},
	}
	if got := (Spec{}).WithResolved(saved); !reflect.DeepEqual(got, saved) {
		t.Errorf("got %+v, want %+v", got, saved)
	}
	own := Spec{
		Tokenization: Tokenization{ExcessLengthStrategy: "error"},
		Objective:    Objective{TaskType: tasks.CausalLM, Labels: []string{"a"}, ClassWeights: []float64{3}},
	}
	if got := own.WithResolved(saved); !reflect.DeepEqual(got, own) {
		t.Errorf("got %+v, want the recipe's own values, %+v", got, own)
	}
}

// What the recipe leaves open was chosen when the job began.
func TestWithResolvedTakesWhatWasChosen(t *testing.T) {
	s := parsed(t, small)
	saved := s.Choose(Facts{Width: 384, Examples: 60, Lengths: []int{20}})
	if got := s.WithResolved(saved); !reflect.DeepEqual(got, saved) || saved.NumEpochs != 10 || saved.SequenceLen != 24 {
		t.Errorf("got %+v, want %+v", got, saved)
	}
}

func TestSetTaskMaskedLM(t *testing.T) {
	var s Spec
	s.SetTask(tasks.MaskedLM)
	if s.MLMProbability != 0.15 || s.ExcessLengthStrategy != "" {
		t.Errorf("mlm_probability %v, excess_length_strategy %q; want 0.15 and none", s.MLMProbability, s.ExcessLengthStrategy)
	}
	s.MLMProbability = 0.4
	s.SetTask(tasks.MaskedLM)
	if s.MLMProbability != 0.4 {
		t.Errorf("the recipe's mlm_probability of 0.4 became %v", s.MLMProbability)
	}
	if resumed := (Spec{}).WithResolved(s); !reflect.DeepEqual(resumed, s) {
		t.Errorf("resumed as %+v, want %+v", resumed, s)
	}
}

func TestSetTaskExcessLengthStrategy(t *testing.T) {
	for task, want := range map[tasks.Task]string{tasks.CausalLM: "drop", tasks.Seq2SeqLM: "drop", tasks.SeqCls: "truncate", tasks.Regression: "truncate"} {
		var s Spec
		s.SetTask(task)
		if s.TaskType != task || s.ExcessLengthStrategy != want {
			t.Errorf("%s: task %s, excess %s; want %s", task, s.TaskType, s.ExcessLengthStrategy, want)
		}
		s.ExcessLengthStrategy = "error"
		s.SetTask(task)
		if s.ExcessLengthStrategy != "error" {
			t.Errorf("%s: the recipe's strategy became %s", task, s.ExcessLengthStrategy)
		}
	}
}
