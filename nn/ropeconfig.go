package nn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"

	"carillon/internal/strictmath"
)

// RopeConfig is rope_parameters of config.json, for one type of layer.
type RopeConfig struct {
	RopeType                      string    `json:"rope_type"`
	Type                          string    `json:"type"` // the name of rope_type in older files
	RopeTheta                     float64   `json:"rope_theta"`
	PartialRotaryFactor           float64   `json:"partial_rotary_factor"`
	Factor                        float64   `json:"factor"`
	OriginalMaxPositionEmbeddings float64   `json:"original_max_position_embeddings"`
	AttentionFactor               float64   `json:"attention_factor"`
	LowFreqFactor                 float64   `json:"low_freq_factor"`
	HighFreqFactor                float64   `json:"high_freq_factor"`
	BetaFast                      float64   `json:"beta_fast"`
	BetaSlow                      float64   `json:"beta_slow"`
	MScale                        float64   `json:"mscale"`
	MScaleAllDim                  float64   `json:"mscale_all_dim"`
	Truncate                      *bool     `json:"truncate"`
	ShortFactor                   []float64 `json:"short_factor"`
	LongFactor                    []float64 `json:"long_factor"`
	Llama4ScalingBeta             float64   `json:"llama_4_scaling_beta"` // β of Ministral 3's query scaling
}

// ropeTypes maps each rope_type to the function that applies its scaling to the default rotary embedding.
var ropeTypes = map[string]func(RopeConfig, *Rotary) error{
	"default":      func(RopeConfig, *Rotary) error { return nil },
	"linear":       RopeConfig.linear,
	"llama3":       RopeConfig.llama3,
	"proportional": RopeConfig.proportional,
	"yarn":         RopeConfig.yarn,
	"longrope":     RopeConfig.longRoPE,
	"su":           RopeConfig.longRoPE, // the former name of longrope
}

// name returns the kind of scaling.
func (r RopeConfig) name() string { return cmp.Or(r.RopeType, r.Type, "default") }

// Rotary returns the rotary embedding for the given head dimension and context length, in tokens.
func (r RopeConfig) Rotary(headDim, context int) (Rotary, error) {
	width := int(float64(headDim) * r.PartialRotaryFactor)
	if err := r.validate(headDim, width); err != nil {
		return Rotary{}, err
	}

	if r.name() == "proportional" {
		width = headDim
	}
	rotary := Rotary{Frequencies: make([]float64, width/2), Context: context}
	for i := range rotary.Frequencies {
		rotary.Frequencies[i] = strictmath.Pow(r.RopeTheta, -2*float64(i)/float64(width))
	}

	applyScaling := ropeTypes[r.name()]
	err := applyScaling(r, &rotary)
	return rotary, err
}

// validate checks the keys that all kinds of scaling share. width is the number of a head's dimensions that
// partial_rotary_factor selects.
func (r RopeConfig) validate(headDim, width int) error {
	var check ConfigCheck
	check.Refuse(ropeTypes[r.name()] == nil,
		"rope_type %q is not supported; expected one of %q", r.name(), slices.Sorted(maps.Keys(ropeTypes)))

	isValidTheta := r.RopeTheta > 1 && r.RopeTheta < 1e12
	check.Refuse(!isValidTheta, "rope_theta is %v; it must lie between 1 and 1e12", r.RopeTheta)

	isValidWidth := width >= 2 && width <= headDim && width%2 == 0
	check.Refuse(!isValidWidth,
		"partial_rotary_factor is %v; it must select an even number of a head's %d dimensions", r.PartialRotaryFactor, headDim)

	needsFactor := r.Factor != 0 || slices.Contains([]string{"linear", "llama3", "yarn"}, r.name())
	isValidFactor := r.Factor >= 1 && r.Factor < 1e6
	check.Refuse(needsFactor && !isValidFactor, "the factor of rope_type %s is %v; it must lie between 1 and 1e6", r.name(), r.Factor)

	check.Refuse(r.OriginalMaxPositionEmbeddings < 1,
		"original_max_position_embeddings is %v; expected at least 1", r.OriginalMaxPositionEmbeddings)
	return check.Err()
}

// linear is position interpolation (Chen et al., 2023, https://arxiv.org/abs/2306.15595).
func (r RopeConfig) linear(rotary *Rotary) error {
	for i := range rotary.Frequencies {
		rotary.Frequencies[i] /= cmp.Or(r.Factor, 1)
	}
	return nil
}

// proportional is p-RoPE (Barbero et al., 2025, https://arxiv.org/abs/2410.06205). The frequencies are computed for
// the whole head, but only the highest ones are kept, and the others are set to zero. partial_rotary_factor is the
// fraction to keep.
func (r RopeConfig) proportional(rotary *Rotary) error {
	clear(rotary.Frequencies[int(float64(len(rotary.Frequencies))*r.PartialRotaryFactor):])
	return r.linear(rotary)
}

// blend interpolates between the scaled frequency, at kept = 0, and the original one, at kept = 1.
func (r RopeConfig) blend(frequency, kept float64) float64 {
	kept = min(max(kept, 0), 1)

	// The conversion prevents a fused multiply-add, with which some processors would round differently.
	return float64(kept*frequency) + (1-kept)*frequency/r.Factor
}

// llama3 is Llama 3.1's scaling. It depends on how many full rotations a frequency makes within the original
// context. Below low_freq_factor rotations, the frequency is divided by the scaling factor. Above high_freq_factor
// it is unchanged. In between, it is interpolated.
func (r RopeConfig) llama3(rotary *Rotary) error {
	if !(r.LowFreqFactor > 0 && r.HighFreqFactor > r.LowFreqFactor) {
		return fmt.Errorf("rope_type llama3 has low_freq_factor %v and high_freq_factor %v; expected 0 < low < high",
			r.LowFreqFactor, r.HighFreqFactor)
	}

	for i, f := range rotary.Frequencies {
		waves := r.OriginalMaxPositionEmbeddings * f / (2 * math.Pi)
		rotary.Frequencies[i] = r.blend(f, (waves-r.LowFreqFactor)/(r.HighFreqFactor-r.LowFreqFactor))
	}
	return nil
}

// yarn is YaRN (Peng et al., 2023, https://arxiv.org/abs/2309.00071, section 3). It keeps the high frequencies, and
// divides the low ones by the scaling factor. In between it interpolates by the frequency's index, as transformers does.
func (r RopeConfig) yarn(rotary *Rotary) error {
	fast := cmp.Or(r.BetaFast, 32)
	slow := cmp.Or(r.BetaSlow, 1)
	pairs := len(rotary.Frequencies)
	if !(0 < slow && slow <= fast) {
		return fmt.Errorf("rope_type yarn has beta_slow %v and beta_fast %v; expected 0 < slow ≤ fast", slow, fast)
	}

	// pairWith returns the fractional index of the pair of dimensions that makes the given number of full rotations
	// within the original context.
	pairWith := func(waves float64) float64 {
		return float64(pairs) * strictmath.Log(r.OriginalMaxPositionEmbeddings/(2*math.Pi*waves)) / strictmath.Log(r.RopeTheta)
	}
	low := max(pairWith(fast), 0)
	high := min(pairWith(slow), float64(2*pairs-1))
	if r.Truncate == nil || *r.Truncate {
		low = math.Floor(low)
		high = math.Ceil(high)
	}

	for i, f := range rotary.Frequencies {
		rotary.Frequencies[i] = r.blend(f, 1-(float64(i)-low)/cmp.Or(high-low, 0.001))
	}

	magnitude := func(scale float64) float64 { return float64(0.1*scale*strictmath.Log(r.Factor)) + 1 }
	factor := magnitude(1)
	if r.MScale != 0 && r.MScaleAllDim != 0 {
		factor = magnitude(r.MScale) / magnitude(r.MScaleAllDim)
	}
	rotary.Factor = cmp.Or(r.AttentionFactor, factor)
	return nil
}

// longRoPE is LongRoPE (Ding et al., 2024, https://arxiv.org/abs/2402.13753) with short_factor only, and limits the
// context to its original length. Longer texts are not supported: transformers switches a whole batch to
// long_factor if one row is longer, which makes a text's result depend on the other texts in its batch.
func (r RopeConfig) longRoPE(rotary *Rotary) error {
	if len(r.ShortFactor) != len(rotary.Frequencies) || slices.Min(r.ShortFactor) <= 0 {
		return fmt.Errorf("short_factor is %v; expected %d positive numbers", r.ShortFactor, len(rotary.Frequencies))
	}
	for i, factor := range r.ShortFactor {
		rotary.Frequencies[i] /= factor
	}

	original := min(r.OriginalMaxPositionEmbeddings, float64(rotary.Context))
	stretch := cmp.Or(r.Factor, float64(rotary.Context)/original)
	rotary.Factor = cmp.Or(r.AttentionFactor, math.Sqrt(1+strictmath.Log(stretch)/strictmath.Log(max(original, 2))))
	rotary.Context = int(original)
	return nil
}

// The types of attention in layer_types and rope_parameters.
const (
	FullAttention    = "full_attention"
	SlidingAttention = "sliding_attention"
)

// RopeKeys are the keys of config.json that describe rotary embeddings. transformers 5 writes rope_parameters,
// either for all layers or by layer type. Version 4 writes rope_scaling, and has a separate key for theta.
type RopeKeys struct {
	RopeParameters Fields `json:"rope_parameters"`
	RopeScaling    Fields `json:"rope_scaling"`
}

// ignoredInRope lists the keys of rope_parameters that do not affect text inputs. M-RoPE only changes the
// positions of image tokens.
var ignoredInRope = Keys{Harmless: "mrope_section mrope_interleaved max_position_embeddings finetuned"}

// Rope returns the RoPE configuration for a type of layer. defaults holds the values of top-level keys in
// config.json, such as rope_theta, which rope_parameters and rope_scaling override.
func (k RopeKeys) Rope(layerType string, defaults RopeConfig) (RopeConfig, error) {
	parameters, err := k.parametersOf(layerType)
	if err != nil {
		return defaults, err
	}

	fromParameters, err := defaults.overriddenBy(parameters)
	if err != nil {
		return fromParameters, err
	}
	if len(k.RopeScaling) == 0 {
		return fromParameters, nil
	}

	fromScaling, err := defaults.overriddenBy(k.RopeScaling)
	if err != nil {
		return fromScaling, err
	}
	if parameters != nil && !reflect.DeepEqual(fromScaling, fromParameters) {
		return fromScaling, errors.New(
			"both rope_scaling and rope_parameters are set, and they differ; expected one, or the same values and rope_theta")
	}
	return fromScaling, nil
}

// WithoutScaling returns a copy of k without rope_scaling, for layers to which the scaling does not apply. It returns
// an error if rope_parameters is one object for all layers, instead of an object for each layer type.
func (k RopeKeys) WithoutScaling() (RopeKeys, error) {
	if len(k.RopeParameters) > 0 && !k.byLayerType() {
		return k, fmt.Errorf("rope_parameters is for all layers; expected objects for %s and %s", FullAttention, SlidingAttention)
	}
	return RopeKeys{RopeParameters: k.RopeParameters}, nil
}

func (k RopeKeys) byLayerType() bool {
	return k.RopeParameters[FullAttention] != nil || k.RopeParameters[SlidingAttention] != nil
}

// parametersOf returns the rope_parameters of a type of layer.
func (k RopeKeys) parametersOf(layerType string) (parameters Fields, err error) {
	if !k.byLayerType() {
		return k.RopeParameters, nil
	}
	if json.Unmarshal(k.RopeParameters[layerType], &parameters) != nil || parameters == nil {
		return nil, fmt.Errorf("rope_parameters has no object for the layers with %s", layerType)
	}
	return parameters, nil
}

// overriddenBy returns a copy of r in which the given JSON fields are set. An unknown field is an error.
func (r RopeConfig) overriddenBy(fields Fields) (RopeConfig, error) {
	var check ConfigCheck
	check.Keys(fields, FieldsOf(r), ignoredInRope)
	err := fields.Decode(&r)
	if err := cmp.Or(check.Err(), err); err != nil {
		return r, fmt.Errorf("rope_scaling or rope_parameters: %w", err)
	}

	r.RopeType = r.name()
	r.Type = ""
	return r, nil
}

// ForVersion4 translates rope_parameters, which transformers 4 ignores, into the keys that version 4 reads. The
// arguments name the keys in which version 4 expects theta for full and for sliding attention, such as "rope_theta".
func (k RopeKeys) ForVersion4(fullTheta, slidingTheta string) Fields {
	// Errors are ignored here, because Rope reports them.
	full, _ := k.parametersOf(FullAttention)
	sliding, _ := k.parametersOf(SlidingAttention)
	version4 := Fields{
		fullTheta:               full["rope_theta"],
		slidingTheta:            sliding["rope_theta"],
		"partial_rotary_factor": full["partial_rotary_factor"],
	}

	scaling := maps.Clone(full)
	delete(scaling, "rope_theta")
	delete(scaling, "partial_rotary_factor")

	r, _ := RopeConfig{}.overriddenBy(full)
	if r.ShortFactor != nil {
		// Phi-3 accepts only the type and the factors in rope_scaling.
		const original = "original_max_position_embeddings"
		version4[original] = full[original]
		scaling["type"] = json.RawMessage(`"` + r.name() + `"`)
		delete(scaling, original)
		delete(scaling, "rope_type")
	}

	if r.name() != "default" {
		version4["rope_scaling"] = scaling.JSON()
	}
	maps.DeleteFunc(version4, func(_ string, value json.RawMessage) bool { return value == nil })
	return version4
}
