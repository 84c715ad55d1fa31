package data

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/internal/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// tokenizeLabeled tokenizes one or two texts that have labels as a whole. Of two long texts the longer one is truncated first.
func (t *exampleTokenizer) tokenizeLabeled(x schema.Example, labels []int32) (tokenizedExample, error) {
	input := t.encodeInput(x.Text, x.Text2, t.settings.SequenceLen, t.settings.TruncationSide)
	out := tokenizedExample{fullLen: input.fullLen}

	var err error
	out.outcome, err = t.checkLength(x, out.fullLen, t.settings.SequenceLen, "sequence_len")
	if out.outcome == dropped {
		return out, err
	}
	if input.isBlank {
		return tokenizedExample{outcome: unusable, err: fmt.Errorf("%s: the text has no token", x.From)}, nil
	}

	out.rows = []shard.Example{{Tokens: input.tokens, Starts: input.starts, Labels: labels}}
	return out, nil
}

// encodedInput is the row of one text or two.
type encodedInput struct {
	tokens, starts []int32
	fullLen        int  // the row's length or, if it was truncated, the limit that would have avoided that
	isBlank        bool // the tokenizer has removed all characters
}

// encodeInput returns the row that a classifier reads, with at most limit tokens.
func (t *exampleTokenizer) encodeInput(text, text2 string, limit int, side job.TruncationSide) encodedInput {
	if n := t.settings.Input.Embeddings; n > 0 {
		return t.encodeSeparately([]string{text, text2}[:n], limit, side)
	}

	texts := t.encodeTexts(text, text2)
	input := encodedInput{fullLen: texts.len(), isBlank: len(texts.a)+len(texts.b) == 0}
	input.tokens, input.starts = texts.wrap(limit, side)
	return input
}

// encodeSeparately packs texts into one row, each as sentence-transformers would encode it alone.
func (t *exampleTokenizer) encodeSeparately(texts []string, limit int, side job.TruncationSide) encodedInput {
	format := t.settings.Input
	input := encodedInput{isBlank: true}

	longest := 0
	for _, text := range texts {
		text = format.Prompts.Apply(format.Prompts.Default, text)
		encoded := encodedTexts{specialTokens: t.single, a: t.tok.Encode(text, nil), padding: -1}
		tokens, _ := encoded.wrap(max(format.TextLimit(limit), t.single.len()), side)

		if len(input.tokens) > 0 && len(tokens) > 0 {
			input.starts = append(input.starts, int32(len(input.tokens)))
		}
		input.tokens = append(input.tokens, tokens...)
		input.isBlank = input.isBlank && len(encoded.a) == 0
		longest = max(longest, encoded.len())
	}

	input.fullLen = len(input.tokens)
	if longest > format.TextLimit(limit) {
		input.fullLen = longest * len(texts)
	}
	return input
}

// encodedTexts are the tokens of one text or two, and the special tokens around them.
type encodedTexts struct {
	specialTokens
	a, b    []int32
	padding int32 // see paddingEOS
}

func (t *exampleTokenizer) encodeTexts(text, text2 string) encodedTexts {
	texts := encodedTexts{specialTokens: t.single, a: t.tok.Encode(text, nil), padding: -1}

	// An embedding is pooled over all tokens, so a trailing end-of-text token is kept.
	if t.settings.TaskType.Output() == tasks.Vector {
		return texts
	}

	texts.padding = paddingEOS(t.tok)
	if text2 != "" {
		texts.specialTokens = t.aroundPair()
		texts.b = t.tok.Encode(text2, nil)
	}
	return texts
}

// paddingEOS returns the end-of-text token if it is also the padding token, and otherwise -1. Classifiers in transformers
// read the last token that is not padding, so such a token at the end of a text must not count here either.
func paddingEOS(tok *tokenizer.Tokenizer) int32 {
	eos, ok := tok.EOS()
	if pad, _ := tok.Padding(); !ok || pad != eos {
		return -1
	}
	return eos
}

func (e encodedTexts) len() int { return e.specialTokens.len() + len(e.a) + len(e.b) }

// wrap returns all tokens, and where the second text starts. Longer texts are truncated to limit tokens.
func (e encodedTexts) wrap(limit int, side job.TruncationSide) (tokens, starts []int32) {
	if e.len() > limit {
		na, nb := longestFirst(len(e.a), len(e.b), limit-e.specialTokens.len())
		e.a = side.Truncate(e.a, na)
		e.b = side.Truncate(e.b, nb)
	}

	tokens, second := e.specialTokens.wrap(e.a, e.b)
	for len(tokens) > 1 && tokens[len(tokens)-1] == e.padding {
		tokens = tokens[:len(tokens)-1]
	}

	if len(e.b) > 0 && second > 0 {
		starts = []int32{int32(second)}
	}
	return tokens, starts
}

// classIDs returns the id of each label. from is their file and line.
func (t *exampleTokenizer) classIDs(from string, labels ...string) (ids []int32, err error) {
	for _, label := range labels {
		id, ok := t.classes[label]
		if !ok {
			return nil, fmt.Errorf("%s: label %q is not one of labels %s", from, label, quoteNames(t.settings.Labels))
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// longestFirst truncates two lengths until their sum fits: first the longer one down to the
// other, then both equally, as Hugging Face's tokenizers do.
func longestFirst(a, b, sum int) (int, int) {
	shorter := min(a, b)
	longer := max(shorter, sum-shorter)
	if shorter+longer > sum {
		shorter = sum / 2
		longer = sum - sum/2
	}

	if a > b {
		return longer, shorter
	}
	return shorter, longer
}

// TokenizeInputs tokenizes inputs as in training, for a task with one output per input. context is the model's maximum
// number of tokens. cut reports which inputs were truncated.
func TokenizeInputs(
	task tasks.Task, tok *tokenizer.Tokenizer, context int, format job.InputFormat, inputs []schema.Input,
) (examples []shard.Example, cut []bool, err error) {
	t := &exampleTokenizer{tok: tok, single: specialTokensOf(tok, false), double: specialTokensOf(tok, true)}
	t.settings.TaskType = task
	t.settings.Input = format
	limit := format.Limit(context)

	for _, in := range inputs {
		if format.Embeddings == 1 && in.Text2 != "" {
			return nil, nil, job.BadInput(fmt.Errorf("%s has two texts; the classifier was trained on one", cmp.Or(in.From, "the input")))
		}

		input := t.encodeInput(in.Text, in.Text2, limit, format.TruncationSide)
		examples = append(examples, shard.Example{Tokens: input.tokens, Starts: input.starts})
		cut = append(cut, input.fullLen > limit)
	}
	return examples, cut, tok.Err()
}

// aroundPair returns the special tokens of two texts that the model reads as one sequence.
func (t *exampleTokenizer) aroundPair() specialTokens {
	special := t.double

	needsEOS := t.settings.Input.EOSBetweenTexts && len(special.between) == 0
	if eos, ok := t.tok.EOS(); ok && needsEOS {
		special.between = []int32{eos}
	}
	return special
}

// pairWarnings warns if a classifier cannot see where the first text of a pair ends. No separator is added automatically
// as for a reranker, because a classifier's adapter includes no tokenizer that could tell other programs about it.
func pairWarnings(t *exampleTokenizer, examples []schema.Example) []string {
	isJoined := t.settings.Input.Embeddings == 0 && t.tok.JoinsPairs()
	if !isJoined || !slices.ContainsFunc(examples, func(x schema.Example) bool { return x.Text2 != "" }) {
		return nil
	}

	warning := "the tokenizer puts no token between the two texts of a pair; to separate them, set the dataset's template"
	if columns := t.settings.Input.Columns(); len(columns) == 2 {
		warning += fmt.Sprintf(", such as %q", job.TemplateFor(columns))
	}
	return []string{warning}
}
