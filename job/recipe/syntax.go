package recipe

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// syntaxMistakes are the usual reasons why a line is not YAML. The first pattern that matches the line applies.
var syntaxMistakes = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^ *\t`), "indent with spaces, not with tabs"},
	{regexp.MustCompile(`^[ -]*[\w.]+(:\S| *=)`), "write key: value, with a colon and a space"},
	{regexp.MustCompile(`: +"[^"]*\\[^nt"]`), "put a text with backslashes in single quotes"},
	{regexp.MustCompile(`^[ -]*[\w.]+: +([*@%]|\{\w+\} *[^\s#]|[^\s"'\[{#][^#]*:(\s|$))`), "put the value in quotes"},
}

// syntaxError explains an error of the YAML parser by the line in question and the likely fix. The parser's own
// message names the token that it expected, which is rarely what the user should add.
func syntaxError(err error, text []byte) error {
	load, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return fmt.Errorf("not YAML: %w", err)
	}

	// For JSON, do not show the offending line. The server writes a whole recipe as one line of JSON, with paths that
	// its clients must not see.
	if json.Valid(text) {
		return fmt.Errorf("cannot read the JSON: %s", load.Message)
	}

	number := load.Mark.Line
	advice := load.Message

	// The parser notices an unfinished key, quote or bracket only on a later line. The context says where it began.
	switch context := load.ContextMsg; {
	case strings.Contains(context, "simple key"):
		number = load.ContextMark.Line
		advice = "write key: value, or begin a comment with #"
	case strings.Contains(context, "flow"), strings.Contains(context, "quoted"):
		number = load.ContextMark.Line
		advice = "close each quote and bracket, and put commas between items"
	case strings.Contains(context, "block"), strings.Contains(load.Message, "not allowed in this context"):
		advice = "check the indentation here and in the line above: keys that belong together must start in the same column"
	}

	lines := strings.Split(strings.TrimRight(string(text), "\r\n"), "\n")
	number = min(number, len(lines))
	if number < 1 {
		return fmt.Errorf("not YAML: %w", err)
	}

	line := strings.TrimSuffix(lines[number-1], "\r")
	for _, mistake := range syntaxMistakes {
		if mistake.pattern.MatchString(line) {
			advice = mistake.advice
			break
		}
	}
	return fmt.Errorf("not YAML: line %d, %.80q: %s", number, line, advice)
}
