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

// toolCalls finds the tool calls in the data that a server could not parse from the trained model's output.
type toolCalls struct {
	asText      int                // examples with a call in the text of an answer
	firstAsText string             // file and line
	withTools   *chat.Conversation // the first conversation that has tools
}

func (c *toolCalls) add(x schema.Example) {
	if hasCallAsText(x) {
		c.asText++
		c.firstAsText = cmp.Or(c.firstAsText, x.From)
	}
	if c.withTools == nil && isChat(x) && x.Tools != nil {
		c.withTools = new(x.Conversation())
	}
}

// warnings returns a warning for each kind of such calls. template may be nil if no example is a conversation.
func (c *toolCalls) warnings(template *chat.Template) (warnings []string) {
	if c.asText > 0 {
		warnings = append(warnings, fmt.Sprintf("in %s (first: %s), a tool call is trained as text, not in the syntax of a chat template; "+
			"to get calls from a server, write messages with tool_calls, and list the tools only in the field tools",
			plural(c.asText, "example"), c.firstAsText))
	}

	if c.withTools != nil {
		if _, err := template.CallFormat(*c.withTools); errors.Is(err, chat.ErrCallsNotJSON) {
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
