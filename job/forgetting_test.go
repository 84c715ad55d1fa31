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
		{Spec{TaskType: tasks.CausalLM, Method: "lora"}, 50, []uint64{13, 25, 38}},
		{Spec{TaskType: tasks.CausalLM, Method: "lora"}, 39, nil},
		{Spec{TaskType: tasks.CausalLM, Method: "lora", Watch: WatchNone}, 50, nil},
		{Spec{TaskType: tasks.CausalLM, Method: "full"}, 50, nil},
		{Spec{TaskType: tasks.CausalLM, Method: "full", WatchPoints: 9}, 3, []uint64{1, 2}},
		{Spec{TaskType: tasks.SeqCls, Method: "lora"}, 50, nil},
		{Spec{TaskType: tasks.SeqCls, Method: "lora", Watch: "old.csv"}, 40, []uint64{10, 20, 30}},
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
		"kl_weight: 1 is not supported with task_type seq_cls": {KLWeight: 1, TaskType: tasks.SeqCls},
		"kl_weight: 1 with reinit_weights":                     {KLWeight: 1, ReinitWeights: true},
		"kl_texts: 8 without the KL term":                      {KLTexts: 8},
		`watch: "a.txt,none"; expected files`:                  {Watch: "a.txt,none"},
		"watch: a.txt with reinit_weights":                     {Watch: "a.txt", ReinitWeights: true},
		"watch: general with task_type seq_cls":                {Watch: WatchGeneral, TaskType: tasks.SeqCls},
	} {
		if !slices.ContainsFunc(spec.problems(), func(err *keyError) bool { return strings.HasPrefix(err.Error(), want) }) {
			t.Errorf("no error begins with %q", want)
		}
	}
}

func TestWatchingIsOutsideIdentity(t *testing.T) {
	if diff := (Spec{Watch: "a.txt", WatchPoints: 2, WatchTokens: 9, WatchLimit: 1, KLWeight: 1}).IdentityDiff(Spec{}); len(diff) != 1 ||
		!strings.HasPrefix(diff[0], "kl_weight") {
		t.Errorf("the jobs differ by %q, want only kl_weight", diff)
	}
}
