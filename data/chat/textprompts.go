package chat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/job"
)

// PromptPattern returns the text that a model without a chat template reads, with a placeholder for each column.
func PromptPattern(f job.InputFormat) job.Template {
	pattern := f.ColumnTemplate()
	if pattern == "" {
		pattern = job.Template("{" + cmp.Or(f.Text, "text") + "}")
	}
	return around(pattern, f)
}

// around adds Alpaca's prompt and the source prefix to a pattern, if the format has them.
func around(pattern job.Template, f job.InputFormat) job.Template {
	escape := strings.NewReplacer("{", "{{", "}", "}}").Replace
	if f.Template == job.AlpacaPrompt {
		pattern = job.Template(AlpacaPrompt(string(pattern), "", escape(f.System)))
	}

	f.SourcePrefix = escape(f.SourcePrefix)
	return job.Template(f.WithSourcePrefix(string(pattern)))
}

// WrapsMessage reports whether the template of ForTextPrompts includes the dataset's template. It cannot if that has several
// placeholders, which the user must then fill in.
func WrapsMessage(f job.InputFormat) bool { return len(f.ColumnTemplate().Literals()) <= 2 }

const textPromptTemplate = `{{- %[1]s -}}
{%%- if messages[0]['role'] != 'system' -%%}
    {{- %[2]s -}}
{%%- endif -%%}
{%%- for message in messages -%%}
    {%%- if message['role'] == 'system' -%%}
        {{- message['content'] + '\n\n' -}}
    {%%- elif message['role'] == 'assistant' -%%}
        {{- %[4]s + message['content'] + %[5]s -}}
    {%%- else -%%}
        {{- %[3]s + message['content'] -}}
    {%%- endif -%%}
{%%- endfor -%%}
{%%- if add_generation_prompt -%%}
    {{- %[4]s -}}
{%%- endif -%%}
`

// ForTextPrompts returns a Jinja chat template for a decoder that was trained without one. It turns a single user message into the
// prompt of training. A system message replaces the first sentences of Alpaca's prompt.
func ForTextPrompts(f job.InputFormat, tok *tokenizer.Tokenizer) string {
	pattern := job.Template("{message}")
	if f.ColumnTemplate() != "" && WrapsMessage(f) {
		pattern = f.ColumnTemplate()
	}

	literals := around(pattern, f).Literals()
	before := strings.TrimPrefix(literals[0], cmp.Or(f.System, AlpacaPlain)+"\n\n")
	system := strings.TrimSuffix(literals[0], before)
	after := literals[len(literals)-1]

	return fmt.Sprintf(textPromptTemplate,
		quote(startOfText(literals[0]+"text", tok)), quote(system), quote(before), quote(after), quote(tok.SpecialText("eos_token")))
}

// startOfText returns what a chat template must write before a text, so that it gets the same tokens as the text alone. The
// tokenizer adds no BOS token to a template's output, and SentencePiece may add no space after one.
func startOfText(text string, tok *tokenizer.Tokenizer) string {
	const placeholder = -1
	special := tok.AddSpecialTokens([]int32{placeholder}, nil)
	special = special[:slices.Index(special, placeholder)]

	start := ""
	for _, id := range special {
		start += tok.Token(id)
	}
	if strings.HasPrefix(text, start) {
		return ""
	}

	want := tok.Encode(text, special)
	if !slices.Equal(tok.Encode(start+text, nil), want) && slices.Equal(tok.Encode(start+" "+text, nil), want) {
		return start + " "
	}
	return start
}

// quote returns a text as a string literal of Jinja.
func quote(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, "'", `\'`, "\n", `\n`, "\r", `\r`).Replace(text) + "'"
}
