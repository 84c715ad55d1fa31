package job

import (
	"slices"
	"strings"
	"testing"

	"carillon/job/tasks"
)

func TestWatchedStates(t *testing.T) {
	for _, tt := range []struct {
		spec  Spec
		steps uint64
		want  []uint64
	}{
		{Spec{Objective: Objective{TaskType: tasks.CausalLM}, Tuning: Tuning{Method: "lora"}}, 50, []uint64{13, 25, 38}},
		{Spec{Objective: Objective{TaskType: tasks.CausalLM}, Tuning: Tuning{Method: "lora"}}, 39, nil},
		{Spec{
			Objective:  Objective{TaskType: tasks.CausalLM},
			Tuning:     Tuning{Method: "lora"},
			Evaluation: Evaluation{Watch: WatchNone},
		}, 50, nil},
		{Spec{Objective: Objective{TaskType: tasks.CausalLM}, Tuning: Tuning{Method: "full"}}, 50, nil},
		{Spec{
			Objective:  Objective{TaskType: tasks.CausalLM},
			Tuning:     Tuning{Method: "full"},
			Evaluation: Evaluation{WatchPoints: 9},
		}, 3, []uint64{1, 2}},
		{Spec{Objective: Objective{TaskType: tasks.SeqCls}, Tuning: Tuning{Method: "lora"}}, 50, nil},
		{Spec{
			Objective:  Objective{TaskType: tasks.SeqCls},
			Tuning:     Tuning{Method: "lora"},
			Evaluation: Evaluation{Watch: "old.csv"},
		}, 40, []uint64{10, 20, 30}},
	} {
		var got []uint64
		for step := range tt.steps + 1 {
			if tt.spec.KeepsState(step, tt.steps) {
				got = append(got, step)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s, %s, watch %q, %d steps: keeps %v, want %v",
				tt.spec.TaskType, tt.spec.Method, tt.spec.Watch, tt.steps, got, tt.want)
		}
	}
}

func TestForgettingKeysThatCannotApply(t *testing.T) {
	for want, spec := range map[string]Spec{
		"kl_weight: 1 is not supported with task_type seq_cls": {Objective: Objective{KLWeight: 1, TaskType: tasks.SeqCls}},
		"kl_weight: 1 with reinit_weights": {
			Model:     Model{ReinitWeights: true},
			Objective: Objective{KLWeight: 1},
		},
		"kl_texts: 8 without the KL term":     {Objective: Objective{KLTexts: 8}},
		`watch: "a.txt,none"; expected files`: {Evaluation: Evaluation{Watch: "a.txt,none"}},
		"watch: a.txt with reinit_weights": {
			Model:      Model{ReinitWeights: true},
			Evaluation: Evaluation{Watch: "a.txt"},
		},
		"watch: general with task_type seq_cls": {
			Objective:  Objective{TaskType: tasks.SeqCls},
			Evaluation: Evaluation{Watch: WatchGeneral},
		},
	} {
		if !slices.ContainsFunc(spec.problems(), func(err *keyError) bool { return strings.HasPrefix(err.Error(), want) }) {
			t.Errorf("no error begins with %q", want)
		}
	}
}

func TestWatchingIsOutsideIdentity(t *testing.T) {
	if diff := (Spec{
		Objective:  Objective{KLWeight: 1},
		Evaluation: Evaluation{Watch: "a.txt", WatchPoints: 2, WatchTokens: 9, WatchLimit: 1},
	}).IdentityDiff(Spec{}); len(diff) != 1 ||
		!strings.HasPrefix(diff[0], "kl_weight") {
		t.Errorf("the jobs differ by %q, want only kl_weight", diff)
	}
}
