package model

import (
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/shard"
)

// prompt returns a case with 5 virtual tokens, prefix and projection return cases with 4.
func prompt(model string) refCase {
	p := &job.Prompt{NumVirtualTokens: 5, PromptTuningInit: "random"}
	return newCase(model, "prompt", job.Tuning{Method: "prompt", Prompt: p})
}

func prefix(model string) refCase {
	p := &job.Prefix{NumVirtualTokens: 4, PrefixInit: "random"}
	return newCase(model, "prefix", job.Tuning{Method: "prefix", Prefix: p})
}

func projection(model string) refCase {
	p := &job.Prefix{NumVirtualTokens: 4, PrefixProjection: true, EncoderHiddenSize: 24}
	return newCase(model, "prefix-projection", job.Tuning{Method: "prefix", Prefix: p})
}

// bottleneck returns a case of AdapterHub's configuration for an architecture, with
// bottlenecks of a quarter of the model's width.
func bottleneck(model, architecture string) refCase {
	return bottlenecks(model, "adapter-"+architecture, job.Bottleneck{Architecture: architecture})
}

// bottlenecks returns a case of a bottleneck with further settings.
func bottlenecks(model, name string, b job.Bottleneck) refCase {
	if b.ReductionFactor == 0 {
		b.ReductionFactor = 4
	}
	return newCase(model, name, job.Tuning{Method: "adapter", Bottleneck: &b})
}

var softCases = []refCase{
	prompt("gpt2"), prefix("gpt2").onXLA(), projection("gpt2"), prefix("gpt2-cls"),
	bottleneck("gpt2", "seq_bn"), bottleneck("gpt2", "double_seq_bn"), bottleneck("gpt2", "par_bn"),
	bottlenecks("gpt2", "adapter-seq_bn-gelu-ln", job.Bottleneck{
		Architecture: "seq_bn", ReductionFactor: 8, NonLinearity: "gelu", LNBefore: true, LNAfter: true, LeaveOut: []int{0},
	}),
	prompt("llama"), prefix("llama"), projection("llama"), prefix("mistral"),
	bottleneck("llama", "seq_bn"), bottleneck("llama", "double_seq_bn"),
	prompt("t5"), prefix("t5"), projection("t5"), prompt("t5-v1_1"), bottleneck("t5-v1_1", "seq_bn"),
	bottleneck("t5", "seq_bn"), bottleneck("t5", "double_seq_bn"), bottleneck("t5", "par_bn"),
	bottlenecks("t5", "adapter-cross", job.Bottleneck{Architecture: "double_seq_bn", CrossAdapter: true}),
}

// Text and virtual tokens together must fit into the context.
func TestVirtualTokensShortenTheContext(t *testing.T) {
	for _, c := range []refCase{prompt("gpt2"), prefix("gpt2")} {
		s := c.start(t, openModel(t, backendtest.Go(t), c.model), openFixture(t, c.model+"/"+c.name))
		_, _, err := s.Loss(shard.PadInputs(nil, 1, 61), nil)
		if err == nil || !strings.Contains(err.Error(), "virtual tokens exceed the model's context of 64") {
			t.Errorf("%s: 61 tokens: %v", c.name, err)
		}
	}
}
