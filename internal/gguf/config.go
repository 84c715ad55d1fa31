package gguf

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// families are the architectures of GGUF files that are supported, and the classes of transformers.
var families = map[string]string{"llama": "LlamaForCausalLM", "qwen2": "Qwen2ForCausalLM", "qwen3": "Qwen3ForCausalLM"}

// ropeFactors is the tensor with which Llama 3 scales the angles of its positions: what transformers computes from rope_scaling.
const ropeFactors = "rope_freqs.weight"

// config returns the config.json for the file's metadata.
func (s source) config() (map[string]any, error) {
	class, ok := families[s.arch]
	if !ok {
		return nil, fmt.Errorf("its architecture is %q; expected llama (Mistral, too), qwen2 or qwen3", s.arch)
	}
	var errs []error
	whole := func(key string) int {
		n, err := s.size(s.arch + "." + key)
		errs = append(errs, err)
		return n
	}
	heads, width := whole("attention.head_count"), whole("embedding_length")
	config := map[string]any{
		"architectures": []string{class}, "model_type": s.arch, "torch_dtype": "float32", "hidden_act": "silu",
		"hidden_size": width, "intermediate_size": whole("feed_forward_length"), "num_hidden_layers": whole("block_count"),
		"num_attention_heads": heads, "num_key_value_heads": heads, "max_position_embeddings": whole("context_length"),
	}
	for key, name := range map[string]string{"attention.head_count_kv": "num_key_value_heads", "attention.key_length": "head_dim"} {
		if _, ok := s.number(s.arch + "." + key); ok {
			config[name] = whole(key)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if heads < 1 {
		return nil, fmt.Errorf("%s.attention.head_count is %d; expected at least 1", s.arch, heads)
	}
	config["rope_theta"], config["rms_norm_eps"] = 10000.0, 1e-6
	for key, name := range map[string]string{"rope.freq_base": "rope_theta", "attention.layer_norm_rms_epsilon": "rms_norm_eps"} {
		if x, ok := s.number(s.arch + "." + key); ok {
			config[name] = shortest(x)
		}
	}
	has := func(name string) bool { _, ok := s.find(name); return ok }
	config["tie_word_embeddings"] = !has("output.weight")
	if s.arch == "llama" {
		config["attention_bias"], config["mlp_bias"] = has("blk.0.attn_q.bias"), has("blk.0.ffn_up.bias")
	}
	table, _ := s.find("token_embd.weight")
	if len(table.shape) != 2 {
		return nil, errors.New("it has no token_embd.weight, a matrix")
	}
	config["vocab_size"] = table.shape[0]
	return config, s.addScaling(config)
}

// shortest returns the number that somebody has written before it became a float32: 1e-05, not 9.999999747378752e-06.
func shortest(x float64) float64 {
	var y float64
	fmt.Sscan(fmt.Sprint(float32(x)), &y)
	return y
}

// addScaling adds rope_scaling.
func (s source) addScaling(config map[string]any) error {
	if kind := s.text(s.arch + ".rope.scaling.type"); kind != "" && kind != "none" {
		factor, _ := s.number(s.arch + ".rope.scaling.factor")
		if kind != "linear" {
			return fmt.Errorf("rope.scaling.type %q is not supported; expected linear or none", kind)
		}
		config["rope_scaling"] = map[string]any{"rope_type": kind, "factor": factor}
	}
	t, ok := s.find(ropeFactors)
	if !ok {
		return nil
	}
	factors := make([]float32, t.size())
	if err := s.read(t, factors); err != nil {
		return err
	}
	scaling := llama3{Factor: math.Round(float64(slices.Max(factors))), Low: 1, High: 4, Original: 8192} // as all of Llama 3.1 to 3.3
	for i, want := range scaling.factors(config["rope_theta"].(float64), 2*len(factors)) {
		if math.Abs(float64(factors[i]-want)) > 1e-3*float64(want) {
			return fmt.Errorf("%s has factors that do not match Llama 3's RoPE scaling", ropeFactors)
		}
	}
	config["rope_scaling"] = scaling.config()
	return nil
}

// llama3 is Llama 3.1's rope_scaling.
type llama3 struct {
	Factor   float64 `json:"factor"`
	Low      float64 `json:"low_freq_factor"`
	High     float64 `json:"high_freq_factor"`
	Original float64 `json:"original_max_position_embeddings"`
}

func (l llama3) config() map[string]any {
	return map[string]any{"rope_type": "llama3", "factor": l.Factor, "low_freq_factor": l.Low, "high_freq_factor": l.High, "original_max_position_embeddings": int(l.Original)}
}

// factors returns what the angle of each pair of a head is divided by. Pairs that turn less than Low times in the original
// context are slowed down by Factor, and those that turn more than High times stay.
func (l llama3) factors(theta float64, headDim int) []float32 {
	all := make([]float32, headDim/2)
	for i := range all {
		turns := l.Original * math.Pow(theta, -2*float64(i)/float64(headDim)) / (2 * math.Pi)
		kept := min(max((turns-l.Low)/(l.High-l.Low), 0), 1)
		all[i] = float32(1 / (kept + (1-kept)/l.Factor))
	}
	return all
}
