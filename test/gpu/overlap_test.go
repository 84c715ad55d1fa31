package gpu

import (
	"encoding/json"
	"os"
	"testing"

	"carillon/backend/offload"
	"carillon/cluster/node"
	"carillon/job/tasks"
)

// With a gradient bucket for each block, the device quantizes, and copies run beside the programs.
func TestCopiesBesideProgramsChangeNoBit(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)

	j := newJob(t, tiny("llama", oneKeyHead, wide, `"num_hidden_layers": 4`), tasks.CausalLM, "method=full", "bf16=true", "max_steps=4")
	train := func(m machine, flags ...string) outcome {
		return m.withSmallBuckets().train(j.with("offload_optimizer=true"), flags...)
	}

	traces := t.TempDir()
	want := train(newMachine(t, "a100", node.TraceEnv+"="+traces))
	overlapping := besidePrograms(t, node.TraceFile(traces, "n1"))
	if !overlapping[offload.UploadSpan] || !overlapping[offload.DownloadSpan] {
		t.Errorf("only %v have run beside a program; want uploads and downloads", overlapping)
	}

	t.Run("two devices", func(t *testing.T) {
		checkSameBits(t, train(newMachine(t, "a100,a100")), want)
	})
	t.Run("a killed node", func(t *testing.T) {
		checkSameBits(t, train(newMachine(t, "a100"), "--nodes=2", "--drill=kill=n2@2"), want)
	})
}

// besidePrograms returns the names of the spans in a trace that overlap a program.
func besidePrograms(t *testing.T, path string) map[string]bool {
	data, err := os.ReadFile(path)
	check(t, err)

	var trace struct {
		TraceEvents []struct {
			Name    string
			Ts, Dur int64
		}
	}
	check(t, json.Unmarshal(data, &trace))

	names := map[string]bool{}
	for _, program := range trace.TraceEvents {
		for _, e := range trace.TraceEvents {
			if program.Name == offload.ProgramSpan && e.Ts < program.Ts+program.Dur && program.Ts < e.Ts+e.Dur {
				names[e.Name] = true
			}
		}
	}
	return names
}
