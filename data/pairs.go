package data

import (
	"fmt"
	"slices"

	"carillon/internal/data/schema"
	"carillon/job"
)

// aroundPair returns the special tokens of two texts that the model reads as one sequence.
func (t *exampleTokenizer) aroundPair() specialTokens {
	special := t.double

	needsEOS := t.settings.Input.EOSBetweenTexts && len(special.between) == 0
	if eos, ok := t.tok.EOS(); ok && needsEOS {
		special.between = []int32{eos}
	}
	return special
}

// pairWarnings warns if a classifier cannot see where the first text of a pair ends. Unlike a reranker's, its adapter has no
// tokenizer that could tell other programs about a separator.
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
