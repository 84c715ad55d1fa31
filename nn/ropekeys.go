package nn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
)

// The types of attention in layer_types and rope_parameters.
const (
	FullAttention    = "full_attention"
	SlidingAttention = "sliding_attention"
)

// RopeKeys are the keys of config.json that describe rotary embeddings: transformers 5 writes rope_parameters, for all layers or
// by their type, and version 4 rope_scaling beside a key for the base.
type RopeKeys struct {
	RopeParameters Fields `json:"rope_parameters"`
	RopeScaling    Fields `json:"rope_scaling"`
}

// ignoredInRope are keys that change nothing for a text: those of M-RoPE give images positions with several axes.
var ignoredInRope = Keys{Harmless: "mrope_section mrope_interleaved max_position_embeddings finetuned"}

// Rope returns the configuration for a type of layer. defaults has the values from the other keys of config.json.
func (k RopeKeys) Rope(layerType string, defaults RopeConfig) (RopeConfig, error) {
	parameters, err := k.parametersOf(layerType)
	if err != nil {
		return defaults, err
	}
	newer, err := defaults.with(parameters)
	if err != nil || len(k.RopeScaling) == 0 {
		return newer, err
	}
	older, err := defaults.with(k.RopeScaling)
	if err == nil && parameters != nil && !reflect.DeepEqual(older, newer) {
		err = errors.New("both rope_scaling and rope_parameters are set, and they differ; expected one, or the same values and rope_theta")
	}
	return older, err
}

// WithoutScaling returns the keys for layers that are scaled only if rope_parameters says so for their own type.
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
func (k RopeKeys) parametersOf(layerType string) (own Fields, err error) {
	if !k.byLayerType() {
		return k.RopeParameters, nil
	}
	if json.Unmarshal(k.RopeParameters[layerType], &own) != nil || own == nil {
		return nil, fmt.Errorf("rope_parameters has no object for the layers with %s", layerType)
	}
	return own, nil
}

// with returns r with the values of fields.
func (r RopeConfig) with(fields Fields) (RopeConfig, error) {
	var wrong ConfigCheck
	wrong.Keys(fields, FieldsOf(r), ignoredInRope)
	err := fields.Decode(&r)
	if err := cmp.Or(wrong.Err(), err); err != nil {
		return r, fmt.Errorf("rope_scaling or rope_parameters: %w", err)
	}
	r.RopeType = r.name()
	r.Type = ""
	return r, nil
}

// ForVersion4 returns the keys that say to transformers 4 what rope_parameters says, which it ignores. The arguments name the
// keys for the base of full and of sliding attention.
func (k RopeKeys) ForVersion4(fullTheta, slidingTheta string) Fields {
	full, _ := k.parametersOf(FullAttention) // Rope reports the errors
	sliding, _ := k.parametersOf(SlidingAttention)
	older := Fields{fullTheta: full["rope_theta"], slidingTheta: sliding["rope_theta"],
		"partial_rotary_factor": full["partial_rotary_factor"]}
	scaling := maps.Clone(full)
	delete(scaling, "rope_theta")
	delete(scaling, "partial_rotary_factor")
	r, _ := RopeConfig{}.with(full)
	if r.ShortFactor != nil { // Phi-3 accepts no other keys there
		const original = "original_max_position_embeddings"
		older[original], scaling["type"] = full[original], json.RawMessage(`"`+r.name()+`"`)
		delete(scaling, original)
		delete(scaling, "rope_type")
	}
	if r.name() != "default" {
		older["rope_scaling"] = scaling.JSON()
	}
	maps.DeleteFunc(older, func(_ string, value json.RawMessage) bool { return value == nil })
	return older
}
