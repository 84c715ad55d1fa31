package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/job/tasks"
)

// setMaskingOrDropout sets mlm_probability or token_dropout, whichever the task allows.
func (p *Sampler) setMaskingOrDropout(info Info, share float64) {
	switch {
	case info.Task == tasks.MaskedLM:
		p.MLMProbability = share
	case info.Blank >= 0:
		p.TokenDropout = share
	}
}

// The sets below use these token ids.
const (
	clsID, sepID, maskID = 1, 2, 3
	firstWord            = 10 // the first id of a text's own tokens
)

// maskable returns a text of n consecutive tokens between clsID and sepID.
func maskable(from, n int32, validation bool) Example {
	x := Example{Tokens: []int32{clsID}, Labels: []int32{Ignore}, Validation: validation}
	for i := range n {
		x.Tokens = append(x.Tokens, firstWord+from+i)
		x.Labels = append(x.Labels, firstWord+from+i)
	}
	x.Tokens = append(x.Tokens, sepID)
	x.Labels = append(x.Labels, Ignore)
	return x
}

func maskedSet(t testing.TB, examples ...Example) *Set {
	t.Helper()
	return buildAs(t, Info{Task: tasks.MaskedLM, Vocab: 2000, Blank: maskID}, examples)
}

// counts are the numbers of selectable and selected tokens, and how the selected ones were
// replaced.
type counts struct{ tokens, selected, masked, random, unchanged float64 }

// count counts the tokens of a batch whose rows are all x. The test fails if a token without a
// label was changed, or if a label is not the original token.
func (c *counts) count(t *testing.T, b *Batch, x Example) {
	t.Helper()
	for i, label := range b.Labels {
		at := i % b.Len
		if at >= len(x.Tokens) {
			if b.Tokens[i] != 0 || label != Ignore {
				t.Fatalf("padding has token %d and label %d", b.Tokens[i], label)
			}
			continue
		}

		if x.Labels[at] != Ignore {
			c.tokens++
		}

		was := x.Tokens[at]
		is := b.Tokens[i]
		switch {
		case label == Ignore && is == was:
		case label != was || x.Labels[at] == Ignore || is < 0 || is >= 2000:
			t.Fatalf("token %d was %d, is %d and has label %d", at, was, is, label)
		case is == maskID:
			c.masked++
			c.selected++
		case is != was:
			c.random++
			c.selected++
		default:
			c.unchanged++
			c.selected++
		}
	}
}

// near checks that got/of is within four standard deviations of want.
func near(t *testing.T, what string, got, of, want float64) {
	t.Helper()
	if d := math.Abs(got/of - want); d > 4*math.Sqrt(want*(1-want)/of) {
		t.Errorf("%s: a fraction of %.4f, want %.4f", what, got/of, want)
	}
}

func TestMaskingShares(t *testing.T) {
	x := maskable(0, 1000, false)
	s := maskedSet(t, x)
	for _, share := range []float64{0.15, 0.4, 1} {
		p := Sampler{Seed: 3, Lanes: 2, MicroBatch: 2, Buckets: []int{1024}, MLMProbability: share}
		if err := s.Check(p); err != nil {
			t.Fatal(err)
		}

		var b Batch
		var c counts
		for step := range uint64(50) {
			s.Batch(&b, p, step, 1)
			c.count(t, &b, x)
			if selected := len(b.Labels) - countOf(b.Labels, Ignore); b.Predicted() != int64(selected) {
				t.Fatalf("%d predicted, want %d", b.Predicted(), selected)
			}
		}

		near(t, "selected", c.selected, c.tokens, share)
		near(t, "masked", c.masked, c.selected, 0.8+0.1/2000) // a random token can be maskID
		near(t, "random", c.random, c.selected, 0.1)
		near(t, "unchanged", c.unchanged, c.selected, 0.1)
	}
}

func countOf(all []int32, v int32) (n int) {
	for _, x := range all {
		if x == v {
			n++
		}
	}
	return n
}

// The masked tokens depend on the position in the step, not on the number of lanes, and differ
// between positions.
func TestMaskingFollowsThePosition(t *testing.T) {
	s := maskedSet(t, maskable(0, 200, false))
	sampler := func(lanes, rows int) Sampler {
		return Sampler{Seed: 3, Lanes: lanes, MicroBatch: rows, Buckets: []int{202}, MLMProbability: 0.15}
	}

	var wide, narrow Batch
	seen := map[string]bool{}
	for step := range uint64(3) {
		s.Batch(&wide, sampler(1, 6), step, 0)
		for lane := range 3 {
			s.Batch(&narrow, sampler(3, 2), step, lane)
			for row, x := range narrow.picks {
				at := 202 * slices.Index(wide.picks, x)
				own := 202 * row
				if !slices.Equal(wide.Tokens[at:][:202], narrow.Tokens[own:][:202]) ||
					!slices.Equal(wide.Labels[at:][:202], narrow.Labels[own:][:202]) {
					t.Errorf("step %d: lane %d masks other tokens than the same rows of a single lane", step, lane)
				}
			}
		}
		for row := range slices.Chunk(wide.Labels, 202) {
			seen[text(row)] = true
		}
	}

	if len(seen) != 18 {
		t.Errorf("%d different masks in 18 rows, want 18", len(seen))
	}

	s.Batch(&narrow, Sampler{Seed: 4, Lanes: 1, MicroBatch: 1, Buckets: []int{202}, MLMProbability: 0.15}, 0, 0)
	if seen[text(narrow.Labels)] {
		t.Error("another seed masks the same tokens")
	}
}

// text returns a row as a string, to use it as a map key.
func text(row []int32) string {
	var b strings.Builder
	binary.Write(&b, binary.LittleEndian, row)
	return b.String()
}

// The masked tokens of a validation example do not depend on the seed, the batches, the buckets
// or the other examples.
func TestValidationMasksAreAlwaysTheSame(t *testing.T) {
	held := []Example{maskable(0, 60, true), maskable(100, 50, true), maskable(200, 40, true)}
	masks := func(p Sampler, examples ...Example) map[string]string {
		s := maskedSet(t, append(examples, maskable(0, 60, false))...)
		out := map[string]string{}
		for j := range s.EvalBatches(p, 0) {
			var b Batch
			s.EvalBatch(&b, p, 0, j)
			for i := range b.Real {
				row := strings.TrimRight(text(b.Labels[i*b.Len:(i+1)*b.Len]), text([]int32{Ignore}))
				original := s.copyOf(b.picks[i].example, true)
				out[text(original.Tokens)] = row
			}
		}
		return out
	}

	a := masks(Sampler{Seed: 1, Lanes: 2, MicroBatch: 2, Buckets: []int{62}, MLMProbability: 0.15}, held...)
	b := masks(Sampler{Seed: 2, Lanes: 1, MicroBatch: 1, Buckets: []int{42, 64}, MLMProbability: 0.15}, held[2], held[0])
	if len(a) != 3 || len(b) != 2 {
		t.Fatalf("%d and %d examples, want 3 and 2", len(a), len(b))
	}
	for example, mask := range b {
		if a[example] != mask || mask == "" {
			t.Errorf("an example's labels are %q among three examples, and %q among two", a[example], mask)
		}
	}
}

// Even in the shortest text a token is selected, but never a special one.
func TestEachRowHasAMaskedToken(t *testing.T) {
	s := maskedSet(t, maskable(0, 1, false), maskable(5, 2, false), maskable(9, 1, true))
	p := Sampler{Seed: 3, Lanes: 1, MicroBatch: 2, Buckets: []int{4}, MLMProbability: 0.01}

	var b Batch
	for step := range uint64(100) {
		s.Batch(&b, p, step, 0)
		if b.Predicted() != 2 {
			t.Fatalf("step %d: labels %v; want one per row", step, b.Labels)
		}
	}

	s.EvalBatch(&b, p, 0, 0)
	if want := []int32{Ignore, firstWord + 9, Ignore}; !slices.Equal(b.Labels, want) {
		t.Errorf("held out: labels %v, want %v", b.Labels, want)
	}
}

// Unlike for CausalLM, the first token of a row can have a label.
func TestTheFirstTokenCanBeMasked(t *testing.T) {
	s := maskedSet(t, Example{Tokens: []int32{firstWord}, Labels: []int32{firstWord}})
	var b Batch
	s.Batch(&b, Sampler{Lanes: 1, MicroBatch: 1, Buckets: []int{1}, MLMProbability: 0.15}, 0, 0)
	if b.Predicted() != 1 || b.Labels[0] != firstWord {
		t.Errorf("%d predicted of labels %v", b.Predicted(), b.Labels)
	}
}

func TestCheckRefusesMasking(t *testing.T) {
	s := maskedSet(t, maskable(0, 3, false))
	for _, tt := range []struct {
		share, dropout float64
		want           string
	}{
		{0, 0, "mlm_probability 0: expected more than 0"},
		{1.1, 0, "mlm_probability 1.1"},
		{math.NaN(), 0, "mlm_probability NaN"},
		{0.15, 0.1, "token_dropout 0.1: the shard's task is masked_lm, which already masks tokens"},
	} {
		err := s.Check(Sampler{Lanes: 1, MicroBatch: 1, Buckets: []int{5}, MLMProbability: tt.share, TokenDropout: tt.dropout})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}
}

// The masks decide a job's weights, so these hashes may change only with the format of the job's identity.
func TestMasksNeverChange(t *testing.T) {
	s := maskedSet(t, maskable(0, 40, false), maskable(50, 30, false), maskable(90, 40, true))
	p := Sampler{Seed: 42, Lanes: 2, MicroBatch: 2, Buckets: []int{42}, MLMProbability: 0.15}
	var b Batch
	hash := func() string {
		sum := sha256.New()
		binary.Write(sum, binary.LittleEndian, b.Tokens)
		binary.Write(sum, binary.LittleEndian, b.Labels)
		return hex.EncodeToString(sum.Sum(nil)[:8])
	}

	s.Batch(&b, p, 10_000_000, 1)
	training := hash()
	s.EvalBatch(&b, p, 0, 0)
	if validation := hash(); training != "5ca054d527f28e54" || validation != "9dbf73d62546be5f" {
		t.Errorf("rows hash to %s, and %s held out", training, validation)
	}
}
