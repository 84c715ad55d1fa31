package job

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Kwargs are the extra variables of a chat template: a JSON object, or "" for none. Decoding sorts the keys, so that equal
// variables compare equal.
type Kwargs string

// MarshalJSON implements json.Marshaler.
func (k Kwargs) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(k, "{}")), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (k *Kwargs) UnmarshalJSON(text []byte) error {
	var values map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&values) != nil {
		return ErrNotKwargs
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch _, isText := values[name].(string); {
		case name == "messages" || name == "tools" || name == "add_generation_prompt":
			return fmt.Errorf("%s comes from the conversation; expected other variables", name)
		case name == "enable_thinking" && isText: // a template takes "no" and "false" for true
			return fmt.Errorf("%s is the text %.40q; expected true or false", name, values[name])
		}
	}
	*k = ""
	if len(values) > 0 {
		*k = Kwargs(Canonical(values))
	}
	return nil
}

// ErrNotKwargs is the error for a value that is not an object.
var ErrNotKwargs = errors.New("expected names with values, such as {enable_thinking: false}")
