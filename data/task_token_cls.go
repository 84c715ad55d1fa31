package data

import (
	"cmp"
	"context"
	"iter"
	"regexp"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/shard"
)

// In token classification, the first token of each pre-token (schema.PreTokenize) has a loss. A long text is split into several rows.
func init() {
	addEncoder(tasks.TokenCls, encoder{
		types:    []string{schema.TypeTokenCls},
		prepare:  prepareTags,
		encode:   encodeWords,
		count:    countWords,
		preview:  previewWords,
		describe: describeWords,
	})
}

// prepareTags finds the labels. Unless the recipe lists them, it adds those that only pre-tokens need: if every date in the data is
// one word, such as 14/03/2021, the data has no I-DATE.
func prepareTags(ctx context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	if err := prepareLabelLists(ctx, c, settings, facts); err != nil {
		return err
	}
	if len(settings.Labels) > 0 {
		return nil
	}

	added, err := scan(ctx, c.withReplayed(), "splitting the words", facts.Labels, func(examples iter.Seq[schema.Example]) []string {
		insideTags := metrics.InsideTags(facts.Labels)
		added := map[string]bool{}
		for x := range examples {
			for i, preTokens := range schema.PreTokenize(x.Words) {
				inside := insideTags[x.Labels[i]]
				if _, isLabel := insideTags[inside]; len(preTokens) > 1 && !isLabel {
					added[inside] = true
				}
			}
		}
		return sortedLabels(added)
	})

	facts.Labels = append(facts.Labels, added...)
	return err
}

func encodeWords(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	classes, err := t.classIDs(x.From, x.PreTokenTags(t.continuedTags)...)
	if err != nil {
		return tokenizedExample{}, err
	}

	// The validation loss is that of the dataset's own words, as in package eval.
	byWord := schema.PreTokenize(x.Words)
	if x.Validation {
		rest := classes
		for _, preTokens := range byWord {
			copy(rest[1:], ignored(len(preTokens)-1))
			rest = rest[len(preTokens):]
		}
	}

	rows := t.wordRows(slices.Concat(byWord...), classes, t.settings.SequenceLen)
	rows = slices.DeleteFunc(rows, func(row shard.Example) bool { return WordStarts(row) == nil })
	return tokenizedExample{rows: rows}, nil
}

// wordRows tokenizes the words into rows of at most limit tokens, breaking only between words. Only the first token of a
// word is labeled with its class. Its other tokens have no loss, as in the example run_ner.py of Transformers.
func (t *exampleTokenizer) wordRows(words []string, classes []int32, limit int) (rows []shard.Example) {
	room := max(1, limit-t.single.len())
	var tokens, labels []int32
	for i, word := range words {
		ids := t.encodeWord(word, i == 0)
		ids = ids[:min(len(ids), room)]

		if len(tokens)+len(ids) > room {
			rows = append(rows, t.wordRow(tokens, labels))
			tokens = nil
			labels = nil
		}

		tokens = append(tokens, ids...)
		labels = append(labels, classes[i])
		labels = append(labels, ignored(len(ids)-1)...)
	}
	return append(rows, t.wordRow(tokens, labels))
}

// encodeWord tokenizes a word with a leading space, unless it is the first of its text. A word that the tokenizer removes,
// such as a control character, becomes the unknown token, so that it keeps its label.
func (t *exampleTokenizer) encodeWord(word string, first bool) (ids []int32) {
	if first {
		ids = t.tok.Encode(word, nil)
	} else {
		ids = t.tok.EncodeAfter(" "+word, nil)
	}

	if len(ids) == 0 {
		unknown, _ := t.tok.UNK()
		return []int32{max(0, unknown)}
	}
	return ids
}

// wordRow adds the special tokens, which have no loss.
func (t *exampleTokenizer) wordRow(tokens, labels []int32) shard.Example {
	tokens, _ = t.single.wrap(tokens, nil)
	labels = slices.Concat(ignored(len(t.single.before)), labels, ignored(len(t.single.after)))
	return shard.Example{Tokens: tokens, Labels: labels}
}

func ignored(n int) []int32 { return slices.Repeat([]int32{shard.Ignore}, n) }

// TokenizeWords tokenizes the words of inputs as in training. An input has several rows if it is longer than limit
// tokens. WordStarts finds the words in a row.
func TokenizeWords(tok *tokenizer.Tokenizer, limit int, inputs []schema.Input) (rows [][]shard.Example, err error) {
	t := &exampleTokenizer{tok: tok, single: specialTokensOfText(tok)}
	for _, in := range inputs {
		words := in.PreTokens()
		rows = append(rows, t.wordRows(words, make([]int32, len(words)), limit))
	}
	return rows, tok.Err()
}

// WordStarts returns the position of each word's first token in a row for token_cls.
func WordStarts(row shard.Example) (starts []int) {
	for at, label := range row.Labels {
		if label != shard.Ignore {
			starts = append(starts, at)
		}
	}
	return starts
}

func countWords(r *Report, x schema.Example, tokenized tokenizedExample) {
	if len(tokenized.rows) > 1 {
		r.Divided++
	}
	countClasses(r, x, tokenized)
}

func previewWords(t *Tokenized, _ int, p *PreviewRow) {
	p.Target = labeledWords(t.tok, p.Example, t.settings.Labels)
}

// labeledWords returns the words of a row for token_cls, each followed by a slash and its label.
func labeledWords(tok *tokenizer.Tokenizer, x shard.Example, names []string) (words Segment) {
	starts := WordStarts(x)
	for i, from := range starts {
		to := len(x.Tokens)
		if i+1 < len(starts) {
			to = starts[i+1]
		}

		word := strings.ToValidUTF8(strings.TrimSpace(tok.DecodeText(x.Tokens[from:to])), "\uFFFD")
		word = cmp.Or(word, tok.Token(x.Tokens[from]))
		if i > 0 {
			word = " " + word
		}
		words = append(words, Span{Text: word + "/"}, Span{Text: names[x.Labels[from]], Trained: true})
	}
	return words
}

func describeWords(r Report) description {
	d := description{
		trained:  plural(r.TrainedTokens, "word") + " with a label",
		lines:    []reportLine{r.labelsLine(r.TrainedTokens)},
		warnings: untrainedLabelWarnings(r),
	}

	hasNames := slices.ContainsFunc(r.Labels, func(l LabelCount) bool { return !isNumber(l.Name) })
	if !hasNames {
		d.warn("the labels are numbers, so entities cannot be found or scored: name them in their order, as in labels: [O, B-PER, I-PER]")
	}

	var otherPrefixes []string
	for _, l := range r.Labels {
		if hasPrefix.MatchString(l.Name) && !metrics.IsEntityTag(l.Name) {
			otherPrefixes = append(otherPrefixes, l.Name)
		}
	}
	if otherPrefixes != nil {
		d.warn("the labels %s have no known prefix, so each is a type of its own: expected B-, I-, M-, E-, S-, L- or U-",
			quoteNames(otherPrefixes))
	}
	return d
}

// hasPrefix matches a label that begins like the tag of an entity, such as B_PER or X-PER.
var hasPrefix = regexp.MustCompile(`^[A-Za-z][-_]\S+$`)
