package job

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/job/tasks"
)

// InputFormat says how the training data became a model's input. It is saved with the result, so that new texts
// reach the model in the same form: in evaluation, in serving, and in a job that continues from the result.
// chat.OpenFormat applies it to conversations.
type InputFormat struct {
	Dataset *Dataset `json:"dataset,omitempty"` // the type and the fields of the records; nil if unknown

	// These are the recipe's keys. Its graders are not saved, because they can be private programs.
	Formatting
	Loss

	Text       string `json:"field_text,omitempty"`  // the record field with the text; "" to use the default names
	Text2      string `json:"field_text2,omitempty"` // the field with the second text of a pair
	InputField string `json:"field_input,omitempty"` // the field with an instruction's input; "" to use the default names
	Template   string `json:"template,omitempty"`    // ChatPrompt, AlpacaPrompt or InstructionPrompt; "" for raw text
	System     string `json:"system,omitempty"`      // the system message of conversations that have none

	MaxLength       int `json:"max_length,omitempty"`        // sequence_len if the user has set it, otherwise 0
	MaxTargetLength int `json:"max_target_length,omitempty"` // max_target_length if the user has set it, otherwise 0
	AnswerLength    int `json:"answer_length,omitempty"`     // length of the longest answer in the data, in tokens; 0 if unknown

	// Unit holds the mean and standard deviation of a regression's targets. Inference does not need it, because the
	// exported model already predicts unstandardized values. A later job compares it with the scale of its own targets.
	Unit Scale `json:"unit,omitzero"`

	// Embeddings is the number of texts that a classifier on an embedding model encodes separately: 1, or 2 for a pair.
	// It is 0 for all other models.
	Embeddings int `json:"embeddings,omitempty"`

	Prompts       Prompts `json:"prompts,omitzero"`         // the prompts of an embedding model
	MinDimensions int     `json:"min_dimensions,omitempty"` // the smallest of matryoshka_dims, or 0

	// EOSBetweenTexts means that the EOS token separates a reranker's query from its document, unless the
	// tokenizer adds a separator itself.
	EOSBetweenTexts bool `json:"eos_between_texts,omitempty"`
}

// With returns f with a job's keys.
func (f InputFormat) With(formatting Formatting, loss Loss) InputFormat {
	f.Formatting = formatting
	f.Loss = loss
	return f
}

// Or returns f, with its unset template, prompt and length settings filled in from the argument, which is the format
// that a model was trained with. An empty SourcePrefix stays empty: a recipe without one is evaluated without one.
func (f InputFormat) Or(learned InputFormat) InputFormat {
	f.ChatTemplate = cmp.Or(f.ChatTemplate, learned.ChatTemplate)
	f.ChatTemplateKwargs = cmp.Or(f.ChatTemplateKwargs, learned.ChatTemplateKwargs)
	f.System = cmp.Or(f.System, learned.System)
	f.Prompts = cmp.Or(f.Prompts, learned.Prompts)
	f.MaxLength = cmp.Or(f.MaxLength, learned.MaxLength)
	f.TruncationSide = cmp.Or(f.TruncationSide, learned.TruncationSide)
	return f
}

// Prompts are the prefixes that an embedding model expects before each kind of text.
type Prompts struct {
	Query     string `json:"query,omitempty"`
	Document  string `json:"document,omitempty"`
	Default   string `json:"default,omitempty"` // the prompt for texts that are neither queries nor documents
	LowerCase bool   `json:"do_lower_case,omitempty"`
	// Custom means that the prompts come from a recipe. They then replace all prompts of the base model.
	Custom bool `json:"custom,omitempty"`
}

// CustomPrompts returns the prompts that the recipe sets, or the zero value if it sets none.
func (s Tokenization) CustomPrompts() Prompts {
	return Prompts{
		Query:    s.Prompts["query"],
		Document: s.Prompts["document"],
		Default:  s.Prompts[s.DefaultPromptName],
		Custom:   len(s.Prompts) > 0,
	}
}

// Apply prepends a prompt to a text, and converts both to lower case if LowerCase is set.
func (p Prompts) Apply(prompt, text string) string {
	if p.LowerCase {
		return strings.ToLower(prompt + text)
	}
	return prompt + text
}

// Limit returns the length at which texts are truncated, given the model's context length in tokens.
func (f InputFormat) Limit(context int) int {
	if f.MaxLength == 0 {
		return context
	}
	return min(context, f.MaxLength)
}

// ReadsPairs reports whether the model was trained on pairs of texts.
func (f InputFormat) ReadsPairs() bool { return f.Text2 != "" || f.Embeddings == 2 }

// TextLimit returns the maximum number of tokens per text, given the limit for a whole example. That is half the
// limit if the model embeds the two texts of a pair separately, and otherwise all of it.
func (f InputFormat) TextLimit(limit int) int { return limit / max(1, f.Embeddings) }

// EmbeddingsFor returns how many texts of an example are embedded separately, when a classifier is trained on a
// model's pooled embeddings: 2 for pairs of texts, and otherwise 1. It returns 0 if the task does not label whole
// texts. It also returns 0 for a frozen language model, which can compare two texts only if it reads them together.
func EmbeddingsFor(task tasks.Task, pairs, isFrozenLanguageModel bool) int {
	switch {
	case !task.LabelsTexts() || isFrozenLanguageModel:
		return 0
	case pairs:
		return 2
	}
	return 1
}

// CheckEmbeddings returns an error if Embeddings is out of range in a format that was read from a file.
func (f InputFormat) CheckEmbeddings() error {
	if f.Embeddings < 0 || f.Embeddings > 2 {
		return fmt.Errorf("embeddings is %d; expected 0, 1 or 2", f.Embeddings)
	}
	return nil
}

// NoPooling is the value of the recipe key pooling that turns pooling off. A classifier then uses the standard
// head of transformers' ForSequenceClassification.
const NoPooling = "none"

// The values of InputFormat.Template.
const (
	ChatPrompt        = "chat"        // the text is a user's message
	AlpacaPrompt      = "alpaca"      // the text is an instruction in Alpaca's prompt
	InstructionPrompt = "instruction" // an instruction and its input together form a user's message
)

// IsChat reports whether the model was trained on conversations.
func (f InputFormat) IsChat() bool {
	return f.Template == ChatPrompt || f.Template == InstructionPrompt
}

// HasTextPrompts reports whether a format has prompts, but no chat template. It is false for plain text, which has no prompts.
func (f InputFormat) HasTextPrompts() bool {
	types := []string{"prompt_completion", "alpaca", "seq2seq", "preference", "prompt"} // Exporters must not import package schema.
	return !f.IsChat() && f.Dataset != nil && slices.Contains(types, f.Dataset.Type)
}

// Columns returns the columns that a new record must have, or nil if their names are unknown.
func (f InputFormat) Columns() []string {
	if t := f.ColumnTemplate(); t != "" {
		return t.Columns()
	}
	return slices.DeleteFunc([]string{f.Text, f.Text2}, func(name string) bool { return name == "" })
}

// ColumnTemplate returns the template that joined the training data's columns, such as "Q: {question}", or "".
func (f InputFormat) ColumnTemplate() Template {
	if f.Dataset == nil {
		return ""
	}
	return f.Dataset.Template
}

// WithSourcePrefix puts the recipe's source_prefix before a text, unless the text begins with it.
func (f InputFormat) WithSourcePrefix(text string) string {
	return f.SourcePrefix + strings.TrimPrefix(text, f.SourcePrefix)
}
