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
	Dataset *Dataset `json:"dataset,omitempty"` // the type and the fields of the records; nil: unknown

	Text         string `json:"field_text,omitempty"`    // the field with the text; "": it has a usual name
	Text2        string `json:"field_text2,omitempty"`   // the field with the second text of a pair
	InputField   string `json:"field_input,omitempty"`   // the field with an instruction's input; "": it has a usual name
	Template     string `json:"template,omitempty"`      // one of the constants below; "": the text is the prompt
	System       string `json:"system,omitempty"`        // the system message that all conversations have
	SourcePrefix string `json:"source_prefix,omitempty"` // as in the recipe

	// ChatTemplate is as in the recipe; "" stands for the template of the model's tokenizer.
	ChatTemplate string `json:"chat_template,omitempty"`

	MaxLength    int `json:"max_length,omitempty"`    // sequence_len if the user has set it; 0: only the model limits a text
	AnswerLength int `json:"answer_length,omitempty"` // tokens of the longest answer in the data; 0: unknown

	TruncationSide     TruncationSide `json:"truncation_side,omitempty"`      // as in the recipe
	ChatTemplateKwargs Kwargs         `json:"chat_template_kwargs,omitempty"` // as in the recipe

	// Unit is the scale of a regression's targets. The result predicts in it already; a later job can tell whether it has the same.
	Unit Scale `json:"unit,omitzero"`

	// Embeddings is the number of texts that a classifier on an embedding model encodes separately: 1, or 2 for a pair.
	// It is 0 for all other models.
	Embeddings int `json:"embeddings,omitempty"`

	Prompts       Prompts `json:"prompts,omitzero"`         // of an embedding model
	MinDimensions int     `json:"min_dimensions,omitempty"` // the smallest of matryoshka_dims; 0: there are none
	LossType      string  `json:"loss_type,omitempty"`      // as in the recipe

	// EOSBetweenTexts means that the EOS token separates a reranker's query from its document, if the tokenizer puts nothing there.
	EOSBetweenTexts bool `json:"eos_between_texts,omitempty"`

	// These are the recipe's keys. They say which tokens have a loss.
	MaxTargetLength int     `json:"max_target_length,omitempty"`
	MaskHistory     bool    `json:"mask_history,omitempty"`
	TrainOnInputs   bool    `json:"train_on_inputs,omitempty"`
	MLMProbability  float64 `json:"mlm_probability,omitempty"`
}

// Format returns Input with the keys that also apply at inference.
func (t Tokenization) Format() InputFormat {
	f := t.Input
	f.ChatTemplate = t.ChatTemplate
	f.ChatTemplateKwargs = t.ChatTemplateKwargs
	f.SourcePrefix = t.SourcePrefix
	f.TruncationSide = t.TruncationSide
	f.MaskHistory = t.MaskHistory
	f.TrainOnInputs = t.TrainOnInputs
	return f
}

// Or returns the format of some data, completed with what a model has learned wherever the data says nothing.
func (f InputFormat) Or(learned InputFormat) InputFormat {
	f.ChatTemplate = cmp.Or(f.ChatTemplate, learned.ChatTemplate)
	f.ChatTemplateKwargs = cmp.Or(f.ChatTemplateKwargs, learned.ChatTemplateKwargs)
	f.System = cmp.Or(f.System, learned.System)
	f.Prompts = cmp.Or(f.Prompts, learned.Prompts)
	f.MaxLength = cmp.Or(f.MaxLength, learned.MaxLength)
	f.TruncationSide = cmp.Or(f.TruncationSide, learned.TruncationSide)
	return f
}

// Prompts say how an embedding model reads a text: after the prompt for its role, and perhaps in lower case.
type Prompts struct {
	Query     string `json:"query,omitempty"`
	Document  string `json:"document,omitempty"`
	Default   string `json:"default,omitempty"` // for texts that are compared with their like
	LowerCase bool   `json:"do_lower_case,omitempty"`
	// Custom means that a recipe has set the prompts, so that they replace all of the base model's.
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

// Apply returns a text as the model reads it after a prompt.
func (p Prompts) Apply(prompt, text string) string {
	if p.LowerCase {
		return strings.ToLower(prompt + text)
	}
	return prompt + text
}

// Limit returns the length at which texts are truncated, for a model that takes context tokens.
func (f InputFormat) Limit(context int) int { return min(context, cmp.Or(f.MaxLength, context)) }

// ReadsPairs reports whether the model was trained on pairs of texts.
func (f InputFormat) ReadsPairs() bool { return f.Text2 != "" || f.Embeddings == 2 }

// TextLimit returns the length at which each separately encoded text is truncated, if all of them may have limit tokens.
func (f InputFormat) TextLimit(limit int) int { return limit / max(1, f.Embeddings) }

// EmbeddingsFor returns InputFormat.Embeddings for a model with a pooling, whose examples may be pairs. A frozen model without a
// pooling of its own is a language model, which compares two texts only if it sees both.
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

// NoPooling is the value of the key pooling that gives a classifier the head of transformers' ForSequenceClassification.
const NoPooling = "none"

// InFileOf returns d with the keys of another dataset that say where the records are, how their file is read, and how
// often they are drawn.
func (d Dataset) InFileOf(o Dataset) Dataset {
	d.Path = o.Path
	d.DsType = o.DsType
	d.Split = o.Split
	d.Name = o.Name
	d.Limit = o.Limit
	d.Weight = o.Weight
	d.Replay = o.Replay
	d.Columns = o.Columns
	d.Header = o.Header
	d.Delimiter = o.Delimiter
	d.Encoding = o.Encoding
	d.Sheet = o.Sheet
	d.QuoteChar = o.QuoteChar
	d.LabelPosition = o.LabelPosition
	d.Field = o.Field
	return d
}

// The values of InputFormat.Template.
const (
	ChatPrompt        = "chat"        // the text is a user's message
	AlpacaPrompt      = "alpaca"      // the text is an instruction in Alpaca's prompt
	InstructionPrompt = "instruction" // the text is an instruction, which with its input is a user's message
)

// IsChat reports whether the model was trained on conversations.
func (f InputFormat) IsChat() bool {
	return f.Template == ChatPrompt || f.Template == InstructionPrompt
}

// Columns returns the columns that a new record must have, or nil if their names are unknown.
func (f InputFormat) Columns() []string {
	if t := f.ColumnTemplate(); t != "" {
		return t.Columns()
	}
	return slices.DeleteFunc([]string{f.Text, f.Text2}, func(name string) bool { return name == "" })
}

// ColumnTemplate returns the template of the training data, or "".
func (f InputFormat) ColumnTemplate() Template {
	if f.Dataset == nil {
		return ""
	}
	return f.Dataset.Template
}
