package job

import (
	"slices"
	"testing"

	"carillon/job/tasks"
)

func TestWatchedStates(t *testing.T) {
	for _, tt := range []struct {
		spec  Spec
		steps uint64
		want  []uint64
	}{
		{Spec{TaskType: tasks.CausalLM, Method: "lora"}, 50, nil}, // The nodes measure it.
		{Spec{TaskType: tasks.CausalLM, Method: "prompt"}, 50, []uint64{13, 25, 38}},
		{Spec{TaskType: tasks.DPO, Method: "lora"}, 50, []uint64{13, 25, 38}},
		{Spec{TaskType: tasks.DPO, Method: "lora"}, 39, nil},
		{Spec{
			Objective:  Objective{TaskType: tasks.DPO},
			Tuning:     Tuning{Method: "lora"},
			Evaluation: Evaluation{Watch: WatchNone},
		}, 50, nil},
		{Spec{TaskType: tasks.DPO, Method: "full"}, 50, nil},
		{Spec{
			Objective:  Objective{TaskType: tasks.DPO},
			Tuning:     Tuning{Method: "full"},
			Evaluation: Evaluation{WatchPoints: 9},
		}, 3, []uint64{1, 2}},
		{Spec{TaskType: tasks.SeqCls, Method: "lora"}, 50, nil},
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
