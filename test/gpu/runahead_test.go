package gpu

import (
	"fmt"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/nvidia"
	"carillon/job/tasks"
)

// runsAhead is in the log of a node whose lanes run ahead.
const runsAhead = "lanes run one at a time"

// manyLanes returns a LoRA job whose activations are far larger than its gradient.
func manyLanes(t *testing.T, task tasks.Task, set ...string) tinyJob {
	config := tiny("llama", oneKeyHead, `"intermediate_size": 1030, "num_hidden_layers": 4`)
	return newJob(t, config, task, "lanes=12", "lora.r=2", "gradient_checkpointing=false").with(set...)
}

func checkRanAhead(t *testing.T, got, want outcome) {
	t.Helper()
	checkSameBits(t, got, want)
	checkSays(t, got.log, runsAhead)

	if strings.Contains(want.log, runsAhead) || strings.Contains(got.log, failedAllocation) {
		t.Errorf("want lanes that run together in enough memory, and no failed allocation in less:\n%s\n%s", want.log, got.log)
	}
}

func TestMoreLanesThanFitHaveOneHash(t *testing.T) {
	begin(t)
	needBF16(t)

	// Four lanes need more than this pool. It is below the prediction, which has a margin for cuBLAS, so it needs --force.
	const pool = 16 << 20
	config := tiny("llama", oneKeyHead, `"intermediate_size": 1030, "num_hidden_layers": 8`)
	j := newJob(t, config, tasks.CausalLM, "lanes=12", "lora.r=2", "gradient_checkpointing=false", "packed_lengths=128", "max_steps=4")
	want := newMachine(t, "l4").withSmallBuckets().train(j)

	for _, gpus := range []string{"l4", "l4,l4", "l4,l4,l4"} {
		t.Run(gpus, func(t *testing.T) {
			if gpus != "l4,l4" {
				notInShort(t)
			}

			m := newMachine(t, gpus, fmt.Sprint(backend.MemoryEnv, "=", pool)).withSmallBuckets()

			got := m.train(j.with("offload_optimizer=false"), "--force")
			checkRanAhead(t, got, want)
			checkSays(t, got.output, stateOnDevices)
		})
	}

	t.Run("the state on the host, with a kill and a join", func(t *testing.T) {
		notInShort(t)

		ofThreeNodes := fmt.Sprint(backend.MemoryEnv, "=", 3*pool+2*nvidia.ProcessBytes)
		m := newMachine(t, "l4", ofThreeNodes).withSmallBuckets()

		got := m.train(j.with("offload_optimizer=true"), "--force", "--nodes=2", "--drill=kill=n2@1,join=n3@2")
		checkRanAhead(t, got, want)
		checkSays(t, got.output, stateOnHost)
		if len(got.Rosters) < 3 {
			t.Errorf("the rosters are %q", got.Rosters)
		}
	})
}

// The memory is half of what all lanes need together. Nothing is offloaded, so no more is uploaded than with enough memory.
func TestEachKindOfJobCanRunAhead(t *testing.T) {
	notInShort(t)
	begin(t)

	// Few answers pass this grader, so that some lanes have no gradient.
	grpo := []string{`graders=[{"type":"regex","pattern":"^[a-z]"}]`, "max_completion_length=2", "num_generations=2", "micro_batch_size=1"}

	for name, tt := range map[string]struct {
		job       tinyJob
		oneBucket bool
	}{
		"bf16":                           {job: manyLanes(t, tasks.CausalLM, "bf16=true")},
		"packed lanes":                   {job: manyLanes(t, tasks.CausalLM, "padding_free=true")},
		"empty lanes":                    {job: manyLanes(t, tasks.CausalLM, "lanes=16", "max_steps=3")},
		"a KL penalty":                   {job: manyLanes(t, tasks.CausalLM, "kl_weight=1", "kl_texts=1")},
		"GRPO":                           {job: manyLanes(t, tasks.GRPO, grpo...)},
		"DPO":                            {job: manyLanes(t, tasks.DPO)},
		"in-batch negatives":             {job: manyLanes(t, tasks.Embedding)},
		"in-batch negatives, one bucket": {job: manyLanes(t, tasks.Embedding), oneBucket: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := onHost(t, "fakegpu:1")
			if !tt.oneBucket {
				m = m.withSmallBuckets()
			}

			want := m.train(tt.job)
			got := m.with(fmt.Sprintf("%s=%d", backend.MemoryEnv, want.logged(t, peakBytes)/2)).train(tt.job, "--force")
			checkRanAhead(t, got, want)

			if up, enough := got.logged(t, uploadedBytes), want.logged(t, uploadedBytes); up > enough*11/10 {
				t.Errorf("%d bytes were uploaded, and %d with enough memory", up, enough)
			}
		})
	}
}
