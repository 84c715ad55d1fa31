package chat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// specialTag matches a leading tag that looks like a special token, such as <|im_end|>, <end_of_turn> or </s>.
// It does not match other closing tags, such as </answer>, which are ordinary text.
var specialTag = regexp.MustCompile(`^<([\w|｜▁]+|/s)>`)

// endAnswers is Jinja code that, put before a chat template, appends the EOS token to the content of each answer. It skips
// messages with tool calls: templates render the calls after the content, so the model would learn to stop before them.
const endAnswers = `{%- set ended = namespace(all=[]) -%}
{%- for m in messages -%}
{%- set ended.all = ended.all + [dict(m, content=m.content + eos_token) if m.role == 'assistant' and not m.tool_calls else m] -%}
{%- endfor -%}
{%- set messages = ended.all -%}
`

// leavesCallOpen reports whether a message with tool calls lacks a stop token because endAnswers has skipped it.
func (c *Template) leavesCallOpen(m Message, tokens []int32) bool {
	if !strings.HasPrefix(c.text, endAnswers) || len(m.ToolCalls()) == 0 {
		return false
	}
	return !slices.ContainsFunc(c.StopTokens(), func(stop int32) bool { return slices.Contains(tokens, stop) })
}

// WithEnd repairs a template that does not end answers with a special token, from which a model would never learn
// to stop. It returns the source of a template that ends answers with the EOS token, and a warning. Both are "" if
// nothing is wrong. If the template cannot be repaired, only the warning is set.
func (c *Template) WithEnd() (text, warning string) {
	ending, rendersAnswer := c.afterAnswer()
	endTag := specialTag.FindString(strings.TrimSpace(ending))
	eos := c.tok.SpecialText("eos_token")
	_, hasEndToken := c.EndOfTurn()
	isUnknownTag := endTag != "" && !c.isSpecial(endTag)
	endsProperly := hasEndToken && !isUnknownTag

	switch {
	case !rendersAnswer || endsProperly:
		return "", ""
	case eos == "":
		return "", fmt.Sprintf(
			"chat template %s ends an answer with no special token, and the base model has no eos_token: its answers will not end", c.name)
	case isUnknownTag && strings.Contains(c.text, endTag):
		warning = fmt.Sprintf("chat template %s ends a turn with %s, which is not a special token of the base model: "+
			"its EOS token, %s, is used instead, also in the saved template; to keep it, list it under special_tokens",
			c.name, endTag, eos)
		return strings.ReplaceAll(c.text, endTag, eos), warning
	}

	return endAnswers + c.text, fmt.Sprintf(
		"chat template %s ends an answer with no special token: the base model's EOS token, %s, is appended, also in the saved template",
		c.name, eos)
}

// WithoutUntrainedEnd repairs a template whose end-of-turn token, such as <|im_end|>, the base model never learned, and the
// fine-tuning method cannot train. It returns the source of a template that ends answers with the EOS token instead, and a
// warning. If there is no end-of-turn token or no EOS token, it returns the result of WithEnd.
func (c *Template) WithoutUntrainedEnd() (text, warning string) {
	id, ends := c.EndOfTurn()
	eos := c.tok.SpecialText("eos_token")
	if !ends || eos == "" {
		return c.WithEnd()
	}

	end := c.tok.Token(id)
	warning = fmt.Sprintf("chat template %s ends a turn with %s, which the base model never learned, and this method cannot teach: "+
		"its EOS token, %s, ends the answers instead, also in the saved template; to train %[2]s, set lora.modules_to_save: [lm_head]",
		c.name, end, eos)

	if strings.Contains(c.text, end) {
		return strings.ReplaceAll(c.text, end, eos), warning
	}
	return endAnswers + c.text, warning
}

// isSpecial reports whether text is one of the tokenizer's special tokens.
func (c *Template) isSpecial(text string) bool {
	id, ok := c.tok.ID(text)
	return ok && c.tok.IsSpecial(id)
}
