package data

import (
	"fmt"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// tokenizeLabeled tokenizes one or two texts that have labels as a whole. Of two long texts the longer one is truncated first.
func (t *exampleTokenizer) tokenizeLabeled(x schema.Example, labels []int32) (tokenizedExample, error) {
	texts := t.encodeTexts(x.Text, x.Text2)
	out := tokenizedExample{fullLen: texts.len()}
	var err error
	out.outcome, err = t.checkLength(x, out.fullLen, t.settings.SequenceLen, "sequence_len")
	if out.outcome == dropped {
		return out, err
	}
	if len(texts.a)+len(texts.b) == 0 { // like a blank text: the tokenizer removes all its characters
		return tokenizedExample{outcome: unusable, err: fmt.Errorf("%s: the text has no token", x.From)}, nil
	}
	tokens, starts := texts.wrap(t.settings.SequenceLen, t.settings.TruncationSide)
	out.rows = []shard.Example{{Tokens: tokens, Starts: starts, Labels: labels}}
	return out, nil
}

// encodedTexts are the tokens of one text or two, and the special tokens around them.
type encodedTexts struct {
	specialTokens
	a, b    []int32
	padding int32 // see paddingEOS
}

func (t *exampleTokenizer) encodeTexts(text, text2 string) encodedTexts {
	if t.settings.TaskType.Output() == tasks.Vector { // a pooling reads all tokens
		return encodedTexts{t.single, t.tok.Encode(text, nil), nil, -1}
	}
	if text2 == "" {
		return encodedTexts{t.single, t.tok.Encode(text, nil), nil, paddingEOS(t.tok)}
	}
	return encodedTexts{t.aroundPair(), t.tok.Encode(text, nil), t.tok.Encode(text2, nil), paddingEOS(t.tok)}
}

// paddingEOS returns the end of text if it is also the padding, else -1. Classifiers in transformers read the
// last token that is not padding, so such a token at the end of a text must not count here either.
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
		e.a, e.b = side.Truncate(e.a, na), side.Truncate(e.b, nb)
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
		shorter, longer = sum/2, sum-sum/2
	}
	if a > b {
		return longer, shorter
	}
	return shorter, longer
}

// TokenizeInputs tokenizes texts as a classifier's examples are tokenized in training. It truncates them to limit tokens.
func TokenizeInputs(
	tok *tokenizer.Tokenizer, limit int, side job.TruncationSide, inputs []schema.Input,
) (examples []shard.Example, cut []bool, err error) {
	return TokenizeInputsFor("", tok, limit, job.InputFormat{TruncationSide: side}, inputs)
}

// TokenizeInputsFor is TokenizeInputs for any task with an output for each text.
func TokenizeInputsFor(
	task tasks.Task, tok *tokenizer.Tokenizer, limit int, format job.InputFormat, inputs []schema.Input,
) (examples []shard.Example, cut []bool, err error) {
	t := &exampleTokenizer{tok: tok, single: specialTokensOf(tok, false), double: specialTokensOf(tok, true)}
	t.settings.TaskType = task
	t.settings.Input = format
	examples, cut = make([]shard.Example, len(inputs)), make([]bool, len(inputs))
	for i, in := range inputs {
		texts := t.encodeTexts(in.Text, in.Text2)
		examples[i].Tokens, examples[i].Starts = texts.wrap(limit, format.TruncationSide)
		cut[i] = texts.len() > limit
	}
	return examples, cut, tok.Err()
}
