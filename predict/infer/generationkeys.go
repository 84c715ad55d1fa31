package infer

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// fields returns the fields that Set changes, by their names in transformers.
func (c *GenerationConfig) fields() map[string]any {
	return map[string]any{
		"top_k":              &c.TopK,
		"top_p":              &c.TopP,
		"repetition_penalty": &c.RepetitionPenalty,
		"num_beams":          &c.NumBeams,
		"length_penalty":     &c.LengthPenalty,
		"early_stopping":     &c.EarlyStopping,
		"stop_strings":       &c.StopStrings,
		"chat_template":      &c.ChatTemplate,
	}
}

// Keys returns the keys that Set accepts, sorted.
func (c *GenerationConfig) Keys() []string {
	return slices.Sorted(maps.Keys(c.fields()))
}

// Set applies a change of the form key=value, such as top_p=0.9. stop_strings=TEXT appends to the list of stop
// strings, so it may be repeated.
func (c *GenerationConfig) Set(change string) (err error) {
	key, value, _ := strings.Cut(change, "=")
	if value == "" {
		return fmt.Errorf("%s: expected key=value, such as top_p=0.9", change)
	}

	switch field := c.fields()[key].(type) {
	case *int:
		*field, err = strconv.Atoi(value)
		isValid := err == nil && *field >= 0
		if !isValid {
			return fmt.Errorf("%s: expected an integer, 0 or more", change)
		}
	case *float64:
		if *field, err = strconv.ParseFloat(value, 64); err != nil {
			return fmt.Errorf("%s: expected a number", change)
		}
	case *string:
		*field = value
	case *[]string:
		*field = append(*field, value)
	default:
		return fmt.Errorf("%s: expected one of the keys %s", change, strings.Join(c.Keys(), ", "))
	}
	return nil
}
