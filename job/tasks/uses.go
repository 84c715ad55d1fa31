package tasks

import "strings"

// uses maps the names of Hugging Face's pipelines that are no tasks here to the inputs that they have.
var uses = map[string]string{
	"question_answering": "the passage and the question",
	"question_ans":       "the passage and the question",
	"qa":                 "the passage and the question",
	"translation":        "the source text",
	"summarization":      "the document",
}

// AdviceFor says how to train for a use of text generation, such as translation. It returns "" for other names.
func AdviceFor(name string) string {
	input, ok := uses[strings.ReplaceAll(strings.ToLower(name), "-", "_")]
	if !ok {
		return ""
	}
	return name + " is text generation here: leave this setting out, use T5 or a decoder, and name " + input +
		" as input, and the expected text as output"
}
