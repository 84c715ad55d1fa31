package recipe

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

// setScalar stores a YAML scalar in a string, bool, integer or float. It converts nothing: a
// number in quotes is text, and text where a number belongs is an error.
func setScalar(v reflect.Value, n *yaml.Node) error {
	// chat_template_kwargs is a mapping in YAML, but arrives here because its Go type is a string that holds JSON.
	if k, ok := v.Addr().Interface().(*job.Kwargs); ok {
		return setKwargs(k, n)
	}
	if n.Kind != yaml.ScalarNode {
		return fmt.Errorf("%s; expected %s", describeNode(n), describeKind(v.Kind()))
	}

	const quotedStyles = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	isText := n.ShortTag() == "!!str"
	isQuotedText := isText && n.Style&quotedStyles != 0

	// YAML 1.1 allows underscores in numbers, as in 500_000, and so does PyYAML.
	digits := n.Value
	if !isText {
		digits = strings.ReplaceAll(digits, "_", "")
	}

	isValid := false
	switch v.Kind() {
	case reflect.String:
		v.SetString(n.Value)
		isValid = isText
	case reflect.Bool:
		word := strings.ToLower(n.Value)
		v.SetBool(word == "true")
		isValid = !isQuotedText && (word == "true" || word == "false")
	case reflect.Int:
		x, err := strconv.ParseInt(digits, 10, 32)
		v.SetInt(x)
		isValid = !isQuotedText && err == nil
	case reflect.Uint64:
		x, err := strconv.ParseUint(digits, 10, 64)
		v.SetUint(x)
		isValid = !isQuotedText && err == nil
	case reflect.Float64:
		x, err := strconv.ParseFloat(digits, 64)
		v.SetFloat(x)
		isValid = !isQuotedText && err == nil && !math.IsNaN(x) && !math.IsInf(x, 0)
	}

	if !isValid {
		return fmt.Errorf("%s; expected %s", describeNode(n), describeKind(v.Kind()))
	}
	return nil
}

// describeKind describes the values of a kind, for errors.
func describeKind(k reflect.Kind) string {
	switch k {
	case reflect.Bool:
		return "true or false"
	case reflect.Int:
		return "an integer below 2147483648, such as 8"
	case reflect.Uint64:
		return "a non-negative integer, such as 42"
	case reflect.Float64:
		return "a number, such as 0.5 or 2e-4"
	case reflect.Struct, reflect.Pointer:
		return "keys with values"
	}
	return "text (put it in quotes if it begins with { or [, or is a number, true, false or null)"
}

// describeNode describes a value for errors.
func describeNode(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "found keys with values"
	case yaml.SequenceNode:
		return "found a list"
	}

	value := n.Value
	if len(value) > 60 {
		value = value[:60] + "..."
	}
	return fmt.Sprintf("found %q", value)
}

// isNull reports whether a key has no value. Such a key is unset.
func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// followAlias follows YAML's own aliases (*name).
func followAlias(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode && n.Alias != nil {
		n = n.Alias
	}
	return n
}

// setKwargs reads the variables of a chat template.
func setKwargs(k *job.Kwargs, n *yaml.Node) error {
	// Expanding nested YAML aliases could exhaust the memory, even in a small recipe ("billion laughs").
	if containsAlias(n) {
		return errors.New("found an alias; expected the value itself")
	}
	retagDatesAsStrings(n)

	var values map[string]any
	if err := n.Decode(&values); err != nil {
		return job.ErrNotKwargs
	}

	text, err := json.Marshal(values)
	if err != nil {
		return job.ErrNotKwargs
	}
	return k.UnmarshalJSON(text)
}

// containsAlias reports whether a YAML tree contains an alias (*name).
func containsAlias(n *yaml.Node) bool {
	return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, containsAlias)
}

// retagDatesAsStrings makes values such as 2024-07-26 in a YAML tree decode as strings instead of times.
func retagDatesAsStrings(n *yaml.Node) {
	if n.ShortTag() == "!!timestamp" {
		n.Tag = "!!str"
	}

	for _, child := range n.Content {
		retagDatesAsStrings(child)
	}
}
