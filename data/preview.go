package data

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// PreviewRow is a row of the shard, decoded for people.
type PreviewRow struct {
	shard.Example
	From     []string  // file and line of its examples
	Segments []Segment // examples of a pack, two texts of a pair, or one text
	// Target is the decoder's target for seq2seq_lm, and the text without masks for masked_lm, and
	// the words with their labels for token_cls.
	Target Segment
	Label  string   // name of the class, for seq_cls
	Names  []string // of the labels, for multi_label
	Value  float64  // for regression
}

// Segment is a text, divided where Trained or Special changes.
type Segment []Span

// Span is a run of tokens, as text.
type Span struct {
	Text    string `json:"text"`
	Trained bool   `json:"trained"` // the tokens have a loss
	Special bool   `json:"special"` // special tokens
}

// Preview returns the first n rows as the model will see them. If anything is held out,
// the last row is. Before it comes the first row of each dataset with a weight, as far as n allows.
// For masked_lm, a row shows the masks of its first use.
func (t *Tokenized) Preview(n int) (out []PreviewRow) {
	trainRows := n
	if n > 1 && t.Report.Validation > 0 {
		trainRows--
	}
	shown := t.firstRows(trainRows)
	for i := 0; i < len(t.rows) && len(shown) < n; i++ {
		if t.rows[i].Validation {
			shown = append(shown, i)
		}
	}
	for _, i := range shown {
		out = append(out, newPreviewRow(t.rows[i], t.spec, t.tok, t.maskKey(i)))
	}
	return out
}

// firstRows returns the indexes of at most n training rows, ascending: the first of each set, and the first of the others.
func (t *Tokenized) firstRows(n int) []int {
	var firsts, others []int
	seen := map[int]bool{}
	for i, row := range t.rows {
		switch {
		case row.Validation:
		case !seen[row.set]:
			firsts, seen[row.set] = append(firsts, i), true
		case len(others) < n:
			others = append(others, i)
		}
	}
	all := append(firsts, others...)
	return slices.Sorted(slices.Values(all[:min(n, len(all))]))
}

// maskKey returns the key for the masks of a row of masked_lm. For a training row it is the key of its first use.
func (t *Tokenized) maskKey(i int) job.RandomKey {
	row, seed, before := t.rows[i], t.spec.Seed, 0
	if row.Validation || t.spec.TaskType.Output() != job.MaskedTokens {
		return shard.ValidationMaskKey(row.Tokens)
	}
	for _, other := range t.rows[:i] {
		if !other.Validation && other.Pool == row.Pool {
			before++
		}
	}
	if t.pools != nil {
		return shard.MaskKey(seed, shard.FirstPositionIn(seed, t.pools, row.Pool, before))
	}
	return shard.MaskKey(seed, shard.FirstPosition(seed, uint64(before), uint64(t.Report.Train)))
}

// TrainedTokens returns the number of tokens with loss.
func (r PreviewRow) TrainedTokens() int { return countTrained(r.Example) }

// newPreviewRow decodes a row. key is only for masked_lm.
func newPreviewRow(row shardRow, spec job.Spec, tok *tokenizer.Tokenizer, key job.RandomKey) PreviewRow {
	out := PreviewRow{Example: row.Example, From: row.from}
	if spec.TaskType.Output() == job.MaskedTokens {
		return out.hideTokens(spec, tok, key)
	}
	causal := spec.TaskType.Output() == job.NextTokens
	from := 0
	for _, to := range append(row.Starts[:len(row.Starts):len(row.Starts)], int32(len(row.Tokens))) {
		out.Segments = append(out.Segments, spansOf(tok, row.Tokens[from:to], func(i int) bool {
			return causal && (row.Labels == nil || row.Labels[from+i] != shard.Ignore)
		}))
		from = int(to)
	}
	switch spec.TaskType.Output() {
	case job.OneClass:
		out.Label = spec.Labels[row.Labels[0]]
	case job.ClassSet:
		for _, class := range row.Labels {
			out.Names = append(out.Names, spec.Labels[class])
		}
	case job.TokenClasses:
		out.Target = labelledWords(tok, row.Example, spec.Labels)
	case job.Number:
		out.Value = float64(math.Float32frombits(uint32(row.Labels[0])))
	case job.TargetTokens:
		out.Target = spansOf(tok, row.Labels, func(int) bool { return true })
	}
	return out
}

// labelledWords returns the words of a row for token_cls, each followed by a slash and its label.
func labelledWords(tok *tokenizer.Tokenizer, x shard.Example, names []string) (words Segment) {
	starts := WordStarts(x)
	for i, from := range starts {
		to := len(x.Tokens)
		if i+1 < len(starts) {
			to = starts[i+1]
		}
		word := strings.ToValidUTF8(strings.TrimSpace(tok.DecodeText(x.Tokens[from:to])), "\uFFFD")
		words = append(words, Span{Text: " "[:min(i, 1)] + cmp.Or(word, tok.Token(x.Tokens[from])) + "/"}, Span{Text: names[x.Labels[from]], Trained: true})
	}
	return words
}

// hideTokens masks tokens as a training batch does.
func (r PreviewRow) hideTokens(spec job.Spec, tok *tokenizer.Tokenizer, key job.RandomKey) PreviewRow {
	original := r.Tokens
	r.Example = masked(r.Example, spec.MLMProbability, tok, key)
	isMasked := func(i int) bool { return r.Labels[i] != shard.Ignore }
	r.Segments, r.Target = []Segment{spansOf(tok, r.Tokens, isMasked)}, spansOf(tok, original, isMasked)
	return r
}

// spansOf decodes tokens, and divides the text where Trained or Special changes. The
// tokens are decoded as a stream, because a token's text may depend on those before it. A
// character of several tokens belongs to the last of them.
func spansOf(tok *tokenizer.Tokenizer, ids []int32, trained func(i int) bool) Segment {
	var segment Segment
	add := func(text string, trained, special bool) {
		text = strings.ToValidUTF8(text, "\uFFFD")
		if n := len(segment); n > 0 && segment[n-1].Trained == trained && segment[n-1].Special == special {
			segment[n-1].Text += text
		} else if text != "" {
			segment = append(segment, Span{text, trained, special})
		}
	}
	stream := tok.Stream()
	for i, id := range ids {
		if tok.IsSpecial(id) {
			add(tok.Token(id), trained(i), true)
			continue
		}
		add(stream.Push(id), trained(i), false)
	}
	if n := len(ids); n > 0 {
		add(stream.Flush(), trained(n-1), false)
	}
	return segment
}
