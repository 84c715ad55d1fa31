package data

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
)

// callAsText matches a tool call in the text of an answer, as Hermes, Glaive and xLAM write it.
var callAsText = regexp.MustCompile(`<(tool_call|functioncall)>\s*\{|^\s*\[?\s*\{\s*"name":\s*"[^"]*",\s*"arguments":`)

// callWarnings warns of tool calls in the data that a server could not parse from the trained model's output.
func (t *exampleTokenizer) callWarnings(examples []schema.Example) (warnings []string) {
	count := 0
	first := ""
	for _, x := range examples {
		if hasCallAsText(x) {
			count++
			first = cmp.Or(first, x.From)
		}
	}

	if count > 0 {
		warnings = append(warnings, fmt.Sprintf("in %s (first: %s), a tool call is trained as text, not in the syntax of a chat template; "+
			"to get calls from a server, write messages with tool_calls, and list the tools only in the field tools",
			plural(count, "example"), first))
	}

	if i := slices.IndexFunc(examples, func(x schema.Example) bool { return isChat(x) && x.Tools != nil }); i >= 0 {
		_, err := t.chat.CallFormat(chat.Conversation{Messages: examples[i].Messages, Tools: examples[i].Tools})
		if errors.Is(err, chat.ErrCallsNotJSON) {
			warnings = append(warnings, err.Error()+": judge the model by its loss, and serve it with a program that knows its syntax")
		}
	}
	return warnings
}

func hasCallAsText(x schema.Example) bool {
	// Few answers contain "arguments", and searching for it is much faster than matching the pattern.
	isCall := func(text string) bool { return strings.Contains(text, "arguments") && callAsText.MatchString(text) }

	return isCall(x.Completion) || slices.ContainsFunc(x.Messages, func(m chat.Message) bool { return m.HasLoss() && isCall(m.Content) })
}
