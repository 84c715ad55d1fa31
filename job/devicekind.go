package job

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// AcceptsDeviceKind reports whether wanted, a value of device_kind, allows a kind of machine, such as
// "cuda NVIDIA A100-SXM4-80GB". It does if the kind has all of its words, in any case.
func AcceptsDeviceKind(wanted, kind string) bool {
	has := wordsOfKind(kind)
	return !slices.ContainsFunc(wordsOfKind(wanted), func(word string) bool { return !slices.Contains(has, word) })
}

func wordsOfKind(text string) []string {
	return strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// CheckNodes returns an error if nodes is not between min_nodes and max_nodes. It is not a check of the recipe, because a
// cluster ignores nodes.
func (s Placement) CheckNodes() error {
	switch {
	case s.MinNodes > s.Nodes:
		return fmt.Errorf("min_nodes: %d is above nodes %d; expected at most as many", s.MinNodes, s.Nodes)
	case s.MaxNodes > 0 && s.MaxNodes < s.Nodes:
		return fmt.Errorf("max_nodes: %d is below nodes %d; expected at least as many, or 0 for no limit", s.MaxNodes, s.Nodes)
	}
	return nil
}
