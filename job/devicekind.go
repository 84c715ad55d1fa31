package job

import (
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
