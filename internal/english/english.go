// Package english puts lists into the sentences of messages.
package english

import "strings"

// Or returns "a, b or c".
func Or[S ~string](items []S) string {
	var text strings.Builder
	for i, item := range items {
		switch {
		case i == 0:
		case i < len(items)-1:
			text.WriteString(", ")
		default:
			text.WriteString(" or ")
		}
		text.WriteString(string(item))
	}
	return text.String()
}
