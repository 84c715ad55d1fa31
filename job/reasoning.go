package job

import (
	"strings"
	"unicode"
)

// ReasoningTags enclose the reasoning that a model writes before its answer. The zero value means that it writes none.
type ReasoningTags struct {
	Open  string `json:"open"`
	Close string `json:"close"`
}

// reasoningTags lists the known tags. A fixed list is needed, because rendering a sample message with a model's chat
// template does not reveal its tags: many templates only strip reasoning from messages, and never write it.
var reasoningTags = []ReasoningTags{
	{Open: "<think>", Close: "</think>"},             // Qwen, DeepSeek, SmolLM3, OLMo
	{Open: "<|channel>thought", Close: "<channel|>"}, // Gemma 4
	{Open: "[THINK]", Close: "[/THINK]"},             // Mistral
}

// ReasoningTagsIn returns the known tags that a text mentions, or the zero value.
func ReasoningTagsIn(text string) ReasoningTags {
	for _, tags := range reasoningTags {
		if strings.Contains(text, tags.Open) || strings.Contains(text, tags.Close) {
			return tags
		}
	}
	return ReasoningTags{}
}

// ReasoningTags returns the tags that a grader's pattern looks for, or the zero value.
func (g Grader) ReasoningTags() ReasoningTags {
	// Remove the regexp syntax that could hide a tag, as in `\[THINK\]` or `</?think>`.
	return ReasoningTagsIn(strings.NewReplacer(`\`, "", "/?", "/").Replace(g.Pattern))
}

// WithoutReasoning removes the reasoning, in any of the known tags, from the start of a text. It returns "" if
// the closing tag is missing.
func WithoutReasoning(text string) string {
	for _, tags := range reasoningTags {
		if strings.HasPrefix(strings.TrimSpace(text), tags.Open) {
			_, answer, _ := strings.Cut(text, tags.Close)
			return strings.TrimLeftFunc(answer, unicode.IsSpace)
		}
	}
	return text
}
