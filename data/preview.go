package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/cache"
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
func (t *Tokenized) Preview(ctx context.Context, n int) ([]PreviewRow, error) {
	trainRows := n
	if n > 1 && t.Report.Validation > 0 {
		trainRows--
	}

	shown := t.firstRows(trainRows)
	for i := 0; i < len(t.outlines) && len(shown) < n; i++ {
		if t.outlines[i].Validation {
			shown = append(shown, i)
		}
	}

	return t.previewRows(ctx, shown)
}

// PreviewExamples returns the rows with the given indices in the shard.
func (t *Tokenized) PreviewExamples(ctx context.Context, examples []int) ([]PreviewRow, error) {
	var shown []int
	for _, example := range examples {
		outline := t.Index.Outline(example)
		if outline < 0 {
			return nil, fmt.Errorf("the tokenized dataset has no example %d", example)
		}
		shown = append(shown, outline)
	}
	return t.previewRows(ctx, shown)
}

func (t *Tokenized) previewRows(ctx context.Context, shown []int) ([]PreviewRow, error) {
	rows, err := cache.Value(t.cache(), t.key("preview", shown), func() ([]PreviewRow, error) { return t.findRows(ctx, shown) })
	for k := range rows {
		t.decode(shown[k], &rows[k])
	}
	return rows, err
}

// findRows returns the rows with the given indexes, not yet decoded.
func (t *Tokenized) findRows(ctx context.Context, indexes []int) ([]PreviewRow, error) {
	rows := make([]PreviewRow, len(indexes))
	missing := len(indexes)
	errDone := errors.New("all rows are found")

	err := t.EachRow(ctx, "looking for the rows to show", func(i int, row Row) error {
		for k, wanted := range indexes { // A step may draw a row twice.
			if wanted == i {
				rows[k] = PreviewRow{Example: row.Example, From: row.From()}
				missing--
			}
		}
		if missing == 0 {
			return errDone
		}
		return nil
	})
	if missing > 0 {
		return nil, err
	}
	return rows, nil
}

// firstRows returns the ascending indexes of at most n training rows. It prefers the first row of each weighted dataset
// and of the unweighted data, and fills up with the earliest other rows.
func (t *Tokenized) firstRows(n int) []int {
	var firsts, others []int
	seen := map[int32]bool{}
	for i, row := range t.outlines {
		if row.Validation {
			continue
		}

		switch {
		case !seen[row.Set]:
			firsts = append(firsts, i)
			seen[row.Set] = true
		case len(others) < n:
			others = append(others, i)
		}
	}

	all := append(firsts, others...)
	return slices.Sorted(slices.Values(all[:min(n, len(all))]))
}

// TrainedTokens returns the number of tokens with loss.
func (r PreviewRow) TrainedTokens() int { return countTrained(r.Example) }

// decode fills in the texts of row i.
func (t *Tokenized) decode(i int, p *PreviewRow) {
	if p.Group != nil {
		for _, row := range p.Rows(t.settings.TaskType) {
			trained := func(at int) bool { return row.Labels[at] != shard.Ignore }
			p.Segments = append(p.Segments, spansOf(t.tok, row.Tokens, trained))
		}
	} else {
		p.Segments = segmentsOf(t.tok, p.Example, func(int) bool { return false })
	}

	encoders[t.settings.TaskType].preview(t, i, p)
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
