// Package wordlist formats lists of words and names for messages.
package wordlist

import "strings"

// Or returns "a, b or c".
func Or[S ~string](items []S) string {
	var text strings.Builder
	for i, item := range items {
		text.WriteString(string(item))

		switch remaining := len(items) - 1 - i; {
		case remaining > 1:
			text.WriteString(", ")
		case remaining == 1:
			text.WriteString(" or ")
		}
	}
	return text.String()
}
