package decoder

import (
	"cmp"
	"maps"
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// expertsConfig holds the keys of a mixture of experts.
type expertsConfig struct {
	NumLocalExperts              int     `json:"num_local_experts"`
	NumExpertsPerTok             int     `json:"num_experts_per_tok"`
	MoEIntermediateSize          int     `json:"moe_intermediate_size"` // an expert's width; 0 means intermediate_size
	SharedExpertIntermediateSize int     `json:"shared_expert_intermediate_size"`
	NormTopKProb                 *bool   `json:"norm_topk_prob"` // nil means true
	RouterAuxLossCoef            float64 `json:"router_aux_loss_coef"`
	EnableMoEBlock               bool    `json:"enable_moe_block"` // whether Gemma 4 has experts
}

// expertModules names the modules of a variant whose experts replace the feed-forward sublayer.
type expertModules struct {
	experts, router string
	renamed         map[string]string // see nn.Names
}

var (
	qwenExperts    = expertModules{experts: "mlp.experts", router: "mlp.gate"}
	mixtralExperts = expertModules{experts: "mlp.experts", router: "mlp.gate", renamed: map[string]string{".block_sparse_moe.": ".mlp."}}
	graniteExperts = expertModules{
		experts: "block_sparse_moe.experts",
		router:  "block_sparse_moe.router",
		renamed: map[string]string{
			".input_linear.weight":  ".experts." + nn.ExpertsGateUp,
			".output_linear.weight": ".experts." + nn.ExpertsDown,
			".router.layer.":        ".router.",
		},
	}
)

// withExperts returns the mixture of experts that is otherwise like v. defaults has further JSON members, without braces.
func (v variant) withExperts(names expertModules, defaults string) variant {
	v.expertModules = names
	v.defaults = v.defaults[:len(v.defaults)-1] + `, "router_aux_loss_coef": 0, ` + defaults + `}`
	v.aliases = map[string]string{"num_experts": "num_local_experts"}
	v.others.Harmless += " output_router_logits router_jitter_noise" // Like dropout, the jitter is never applied.
	v.others.Neutral += " decoder_sparse_step=1 mlp_only_layers=[]|null norm_topk_prob=true"
	return v
}

// withSharedExpert keeps the feed-forward sublayer as an expert that all tokens use.
func (v variant) withSharedExpert() variant {
	v.modules = modules{nn.Gate: "mlp.shared_expert.gate_proj", nn.Up: "mlp.shared_expert.up_proj", nn.Down: "mlp.shared_expert.down_proj"}
	v.normalize = func(c *Config, check *nn.ConfigCheck) {
		check.Size("shared_expert_intermediate_size", c.SharedExpertIntermediateSize, 1, nn.MaxSize)
		c.IntermediateSize = c.SharedExpertIntermediateSize
	}
	return v
}

func (m Model) hasExperts() bool { return m.experts != "" || m.EnableMoEBlock }

func (m Model) checkExperts(check *nn.ConfigCheck) {
	if !m.hasExperts() {
		return
	}

	const (
		maxExperts = 1 << 12
		maxTopK    = 64 // The graph grows with it.
	)
	check.Size("num_experts", m.NumLocalExperts, 2, maxExperts)
	check.Size("num_experts_per_tok", m.NumExpertsPerTok, 1, min(maxTopK, max(1, m.NumLocalExperts)))
	check.Size("moe_intermediate_size", m.MoEIntermediateSize, 0, nn.MaxSize)
	check.Refuse(m.RouterAuxLossCoef < 0, "router_aux_loss_coef is %v; expected at least 0", m.RouterAuxLossCoef)
}

func (m Model) addExpertTraits(t *nn.Traits) {
	if !m.hasExperts() {
		return
	}

	t.Experts = m.NumLocalExperts
	t.AuxLossCoef = m.RouterAuxLossCoef
	t.Renamed = m.renamed

	// transformers 5 saves Qwen's key under Mixtral's name.
	if !m.sinceVersion5 && m.MoEIntermediateSize > 0 {
		maps.Copy(t.Version4, nn.FieldsOf(map[string]int{"num_experts": m.NumLocalExperts}))
	}
}

func (m Model) mixture() nn.Mixture {
	return nn.Mixture{
		Experts:    m.NumLocalExperts,
		TopK:       m.NumExpertsPerTok,
		Width:      cmp.Or(m.MoEIntermediateSize, m.IntermediateSize),
		Normalize:  m.NormTopKProb == nil || *m.NormTopKProb,
		Activation: m.HiddenAct,
		Std:        m.InitializerRange,
	}
}

// sparseFeedForward applies the routed experts to x [B, T, d], and the shared expert if there is one.
func (b *block) sparseFeedForward(x *Node) *Node {
	m := b.m
	mixture := m.mixture()
	mixture.Router = func() *Node { return nn.RouterOf(b.p.In(m.router), x, m.NumLocalExperts, m.InitializerRange) }

	y := mixture.Apply(b.p.In(m.experts), x, b.s.Counts)
	if m.SharedExpertIntermediateSize == 0 {
		return y
	}

	gate := m.linear(b.p.In("mlp.shared_expert_gate").As(nn.Router), x, 1, false)
	return Add(y, Mul(nn.SharedGate(gate), b.mlp(x)))
}

// addGemma4Experts adds the experts' output to that of the dense sublayer. They read the residual stream x with their own norms.
func (b *block) addGemma4Experts(x, dense *Node) *Node {
	m := b.m
	router := b.p.In("router")
	norm := func(name string, x *Node) *Node { return nn.RMSNorm(b.p.In(name), x, m.RMSNormEps) }

	mixture := m.mixture()
	mixture.Scales = router.Vector("per_expert_scale", nn.One, m.NumLocalExperts)
	mixture.Router = func() *Node {
		in := nn.MulVector(nn.RMSNormalize(x, m.RMSNormEps), router.Vector("scale", nn.One, m.HiddenSize))
		return m.linear(router.In("proj").As(nn.Router), MulScalar(in, 1/math.Sqrt(float64(m.HiddenSize))), m.NumLocalExperts, false)
	}

	y := mixture.Apply(b.p.In("experts"), norm("pre_feedforward_layernorm_2", x), b.s.Counts)
	return Add(norm("post_feedforward_layernorm_1", dense), norm("post_feedforward_layernorm_2", y))
}
