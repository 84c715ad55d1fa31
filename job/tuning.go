package job

import (
	"cmp"
	"encoding/json"
)

// WithSectionsOf returns a copy of t whose nil method settings (LoRA, Prefix and so on) are taken from other.
func (t Tuning) WithSectionsOf(other Tuning) Tuning {
	t.LoRA = cmp.Or(t.LoRA, other.LoRA)
	t.Bottleneck = cmp.Or(t.Bottleneck, other.Bottleneck)
	t.Prompt = cmp.Or(t.Prompt, other.Prompt)
	t.Prefix = cmp.Or(t.Prefix, other.Prefix)
	t.IA3 = cmp.Or(t.IA3, other.IA3)

	return t
}

// Section returns the settings of the selected method, such as t.LoRA, as JSON. It returns nil if there are none.
func (t Tuning) Section() (json.RawMessage, error) {
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}

	var fields map[string]json.RawMessage
	err = json.Unmarshal(text, &fields)
	return fields[MethodNamed(t.Method).Section], err
}

// VirtualTokens returns how many tokens the method adds to each example.
func (t Tuning) VirtualTokens() int {
	switch {
	case t.Method == "prompt" && t.Prompt != nil:
		return t.Prompt.NumVirtualTokens
	case t.Method == "prefix" && t.Prefix != nil:
		return t.Prefix.NumVirtualTokens
	}
	return 0
}
