package data

import (
	"cmp"
	"context"
	"fmt"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// tokenizeLabeled tokenizes a text or a text pair with sequence-level labels, such as a class. If a pair is too long, its
// longer text is truncated first.
func (t *exampleTokenizer) tokenizeLabeled(x schema.Example, labels []int32) (tokenizedExample, error) {
	input := t.encodeInput(x.Text, x.Text2, t.settings.SequenceLen, t.settings.TruncationSide)
	out := tokenizedExample{fullLen: input.fullLen}

	var err error
	out.outcome, err = t.checkLength(x, out.fullLen, t.settings.SequenceLen, "sequence_len")
	if err != nil {
		return out, err
	}
	if out.outcome == dropped {
		return out, nil
	}
	if input.isBlank {
		return unusableBecause("the text has no token"), nil
	}

	out.rows = []shard.Example{{Tokens: input.tokens, Starts: input.starts, Labels: labels}}
	return out, nil
}

// encodedInput is a text or a text pair, tokenized into one row.
type encodedInput struct {
	tokens, starts []int32
	fullLen        int  // the sequence_len that the input needs to avoid truncation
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

// encodeSeparately builds the row for a classifier on top of an embedding model, which embeds each text separately. Each
// text gets its own prompt and special tokens, as in sentence-transformers, and an equal share of limit. The results
// are concatenated, and starts marks where the second text begins.
func (t *exampleTokenizer) encodeSeparately(texts []string, limit int, side job.TruncationSide) encodedInput {
	format := t.settings.Input
	input := encodedInput{isBlank: true}

	longest := 0
	for _, text := range texts {
		text = format.Prompts.Apply(format.Prompts.Default, text)
		encoded := encodedTexts{specialTokens: t.single, a: t.tok.Encode(text, nil), padding: -1}
		tokens, _ := encoded.wrap(max(format.TextLimit(limit), t.single.len()), side)

		if len(tokens) == 0 && len(texts) > 1 {
			tokens = []int32{0} // Each text of a pair needs a token, also if the tokenizer adds none to an empty one.
		}
		if len(input.tokens) > 0 {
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

// encodedTexts holds the tokens of a text (a) or a text pair (a and b), and the special tokens to put around them.
type encodedTexts struct {
	specialTokens
	a, b    []int32
	padding int32 // the EOS token if it doubles as padding, which wrap strips from the end of the row; else -1
}

func (t *exampleTokenizer) encodeTexts(text, text2 string) encodedTexts {
	texts := encodedTexts{specialTokens: t.single, a: t.tok.Encode(text, nil), padding: -1}

	// To match a classifier in Transformers, a trailing EOS token that doubles as padding is normally stripped from
	// the row. An embedding model's pooling includes that token, so leave texts.padding unset for it.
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

// paddingEOS returns the EOS token if it doubles as the padding token, and otherwise -1. A classifier in Transformers reads
// the last token that is not padding, and thus skips such a trailing EOS. It is stripped here to get the same predictions.
func paddingEOS(tok *tokenizer.Tokenizer) int32 {
	eos, ok := tok.EOS()
	if pad, _ := tok.Padding(); !ok || pad != eos {
		return -1
	}
	return eos
}

func (e encodedTexts) len() int { return e.specialTokens.len() + len(e.a) + len(e.b) }

// wrap joins the texts and their special tokens, truncated to limit tokens in total. For a pair, starts holds the index at
// which the second text begins.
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

// classIDs returns the id of each label. location is the example's file and line, for the error message.
func (t *exampleTokenizer) classIDs(location string, labels ...string) (ids []int32, err error) {
	for _, label := range labels {
		id, ok := t.classes[label]
		if !ok {
			return nil, fmt.Errorf("%s: label %q is not one of labels %s", location, label, quoteNames(t.settings.Labels))
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// longestFirst shortens the lengths a and b to a total of sum. It shortens the longer one until they are equal, and then
// both, like the truncation strategy longest_first of Hugging Face's tokenizers.
func longestFirst(a, b, sum int) (int, int) {
	shorter := min(a, b)
	if 2*shorter > sum {
		shorter = sum / 2
	}
	longer := sum - shorter

	if a > b {
		return longer, shorter
	}
	return shorter, longer
}

// TokenizeInputs tokenizes inputs as in training, for a task with one output per input. contextLength is the model's maximum
// number of tokens. cut[i] reports whether inputs[i] was truncated.
func TokenizeInputs(
	task tasks.Task, tok *tokenizer.Tokenizer, contextLength int, format job.InputFormat, inputs []schema.Input,
) (examples []shard.Example, cut []bool, err error) {
	t := &exampleTokenizer{tok: tok, single: specialTokensOfText(tok), double: specialTokensOfPair(tok)}
	t.settings.TaskType = task
	t.settings.Input = format
	limit := format.Limit(contextLength)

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

// aroundPair returns the special tokens for a text pair. Some tokenizers put no separator between the two texts. If the
// input format sets EOSBetweenTexts, as a reranker's does, the EOS token is then used as the separator.
func (t *exampleTokenizer) aroundPair() specialTokens {
	special := t.double

	needsEOS := t.settings.Input.EOSBetweenTexts && len(special.between) == 0
	if eos, ok := t.tok.EOS(); ok && needsEOS {
		special.between = []int32{eos}
	}
	return special
}

// pairWarnings warns if the tokenizer puts no separator between the two texts of a pair. A reranker gets a separator
// automatically, but a classifier does not: its adapter is exported without a tokenizer, so other programs would not know
// that they must insert one.
func pairWarnings(_ context.Context, t *exampleTokenizer, examples exampleSet) ([]string, error) {
	isJoined := t.settings.Input.Embeddings == 0 && t.tok.JoinsPairs()
	if !isJoined || !examples.hasPairs() {
		return nil, nil
	}

	warning := "the tokenizer puts no token between the two texts of a pair; to separate them, set the dataset's template"
	if columns := t.settings.Input.Columns(); len(columns) == 2 {
		warning += fmt.Sprintf(", such as %q", job.TemplateFor(columns))
	}
	return []string{warning}, nil
}
