// Package shell writes the commands that messages print for the user to paste into a POSIX shell.
package shell

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"al.essio.dev/pkg/shellescape"

	"carillon/internal/terminal"
)

// Quote returns the arguments as words of a command line, separated by spaces. A shell passes each on unchanged.
func Quote(args ...string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = word(arg)
	}
	return strings.Join(words, " ")
}

// Path returns a path for use as a positional argument, where a leading dash would make it a flag. The result is not yet quoted.
func Path(path string) string {
	if strings.HasPrefix(path, "-") {
		return "./" + path
	}
	return path
}

// word quotes one argument. A control character cannot be copied from a terminal, so printf produces it: $'\033' would be shorter,
// but older versions of dash lack it. A newline stays, because a command substitution would drop it.
func word(arg string) string {
	var b strings.Builder
	start := 0 // the first byte that is not yet written

	for i := 0; i < len(arg); {
		r, size := utf8.DecodeRuneInString(arg[i:])
		isInvalid := r == utf8.RuneError && size == 1

		if isInvalid || (terminal.IsControl(r) && r != '\n') {
			if start < i {
				b.WriteString(shellescape.Quote(arg[start:i]))
			}

			b.WriteString(`"$(printf '`)
			for _, c := range []byte(arg[i : i+size]) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
			b.WriteString(`')"`)
			start = i + size
		}
		i += size
	}

	if start < len(arg) || arg == "" {
		b.WriteString(shellescape.Quote(arg[start:]))
	}

	// zsh expands =name to the path of a program.
	if strings.HasPrefix(b.String(), "=") {
		return `\` + b.String()
	}
	return b.String()
}
