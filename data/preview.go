package data

import (
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/shard"
)

// PreviewRow is a row of the shard, decoded for display.
type PreviewRow struct {
	shard.Example
	From     []string  // file and line of its examples
	Segments []Segment // one for each packed example, each text of a pair, or each row of a group
	// Target is the decoder's target (seq2seq), the unmasked text (masked_lm), or the labeled words (token_cls).
	Target Segment
	Label  string   // name of the class, for tasks.OneClass
	Names  []string // names of the labels, for tasks.ClassSet
	Value  float64  // target value, for tasks.Number
	// Headings holds a title for each of the Segments of a group, such as "chosen" and "rejected".
	Headings []string
}

// Segment is a decoded text. A new Span begins wherever Span.Trained or Span.Special changes.
type Segment []Span

// Span is a run of tokens, as text.
type Span struct {
	Text    string `json:"text"`
	Trained bool   `json:"trained"` // the tokens have a loss
	Special bool   `json:"special"` // special tokens
}

// Preview returns up to n rows as the model will see them. It picks the first row of each weighted dataset, and fills up
// with the earliest training rows. If there is a validation set and n > 1, the last row is a validation row. For masked_lm,
// a row shows the masks that it gets when it is first trained on.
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
		out = append(out, t.previewRow(i))
	}
	return out
}

// firstRows returns the ascending indexes of at most n training rows. It prefers the first row of each weighted dataset
// and of the unweighted data, and fills up with the earliest other rows.
func (t *Tokenized) firstRows(n int) []int {
	var firsts, others []int
	seen := map[int]bool{}
	for i, row := range t.rows {
		if row.Validation {
			continue
		}

		switch {
		case !seen[row.set]:
			firsts = append(firsts, i)
			seen[row.set] = true
		case len(others) < n:
			others = append(others, i)
		}
	}

	all := append(firsts, others...)
	return slices.Sorted(slices.Values(all[:min(n, len(all))]))
}

// TrainedTokens returns the number of tokens with loss.
func (r PreviewRow) TrainedTokens() int { return countTrained(r.Example) }

// previewRow decodes row i.
func (t *Tokenized) previewRow(i int) PreviewRow {
	p := PreviewRow{Example: t.rows[i].Example, From: t.rows[i].from}
	if p.Group != nil {
		for _, row := range p.Rows(t.settings.TaskType) {
			trained := func(at int) bool { return row.Labels[at] != shard.Ignore }
			p.Segments = append(p.Segments, spansOf(t.tok, row.Tokens, trained))
		}
	} else {
		p.Segments = segmentsOf(t.tok, p.Example, func(int) bool { return false })
	}

	encoders[t.settings.TaskType].preview(t, i, &p)
	return p
}

// segmentsOf decodes each segment of a row. trained reports whether the token at a position of the row has a loss.
func segmentsOf(tok *tokenizer.Tokenizer, row shard.Example, trained func(at int) bool) (segments []Segment) {
	from := 0
	for _, to := range append(slices.Clone(row.Starts), int32(len(row.Tokens))) {
		segments = append(segments, spansOf(tok, row.Tokens[from:to], func(i int) bool { return trained(from + i) }))
		from = int(to)
	}
	return segments
}

// spansOf decodes tokens into spans. The tokens are decoded as a stream, because a token's text may depend on the tokens
// before it. If the bytes of a character are spread over several tokens, the character goes to the span of the last token.
func spansOf(tok *tokenizer.Tokenizer, ids []int32, trained func(i int) bool) Segment {
	var segment Segment
	add := func(text string, trained, special bool) {
		text = strings.ToValidUTF8(text, "\uFFFD")
		if n := len(segment); n > 0 && segment[n-1].Trained == trained && segment[n-1].Special == special {
			segment[n-1].Text += text
		} else if text != "" {
			segment = append(segment, Span{Text: text, Trained: trained, Special: special})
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
