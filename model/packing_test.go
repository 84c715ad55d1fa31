package model

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/layout"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/nn"
	"carillon/shard"
)

var packedTask = task{name: tasks.CausalLM, reading: layout.Reading{Separate: true}}

// packRows puts the tokens of all rows of a batch into one row, a segment each, followed
// by two tokens of padding.
func packRows(in shard.Batch) shard.Batch {
	out := shard.Batch{Rows: 1}
	for r := range in.Rows {
		for i := r * in.Len; i < (r+1)*in.Len; i++ {
			if in.Mask[i] == 0 {
				continue
			}
			out.Tokens = append(out.Tokens, in.Tokens[i])
			out.Labels = append(out.Labels, in.Labels[i])
			out.Mask = append(out.Mask, int32(r+1))
		}
	}

	for range 2 {
		out.Tokens = append(out.Tokens, 0)
		out.Labels = append(out.Labels, nn.IgnoreIndex)
		out.Mask = append(out.Mask, 0)
	}
	out.Len = len(out.Tokens)
	return out
}

// Three examples in one row have the same loss and gradient as in three rows, also with a
// prefix that all of them see.
func TestPackedEqualsUnpacked_XLA(t *testing.T) {
	for _, tt := range []struct {
		fixture string
		method  nn.Method
		goOnly  bool
	}{{"base", methods.Full{}, true}, {"lora", loraCase, false}, {"prefix", methods.Prefix{N: 4, Init: "zero"}, true}} {
		t.Run(tt.fixture, func(t *testing.T) {
			backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
				if tt.goOnly && be.Kind() != backend.Go {
					t.Skip("another case has packed rows on XLA")
				}

				want := openFixture(t, tt.fixture)
				in := openFixture(t, "base").batch()
				s := startTask(t, openModel(t, be, "gpt2"), tt.method, packedTask)
				if err := s.Upload(want.initial(s)); err != nil {
					t.Fatal(err)
				}
				checkGradient(t, s, packRows(in), want)
			})
		})
	}
}

// A changed token changes no bit of another segment's logits.
func TestSegmentsDoNotSeeEachOther_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		s := startTask(t, openModel(t, be, "gpt2"), methods.Full{}, packedTask)
		in := packRows(openFixture(t, "base").batch())
		before, err := s.Logits(in)
		if err != nil {
			t.Fatal(err)
		}

		changed := slices.Index(in.Mask, 2) + 1
		in.Tokens[changed] = (in.Tokens[changed] + 1) % 256
		after, err := s.Logits(in)
		if err != nil {
			t.Fatal(err)
		}

		vocab := s.model.config.Vocab
		for i, segment := range in.Mask {
			same := slices.Equal(before[i*vocab:][:vocab], after[i*vocab:][:vocab])
			if want := segment != 2 || i < changed; same != want {
				t.Errorf("token %d in segment %d: equal logits: %v, want %v", i, segment, same, want)
			}
		}
	})
}

// Without packing a decoder-only model reads the two texts of a pair as one.
func TestWithoutPackingSegmentsAreOneText(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	in := openFixture(t, "base").batch()
	loss, _, err := s.Loss(in, nil)
	if err != nil {
		t.Fatal(err)
	}

	for i, m := range in.Mask {
		if m != 0 && i%in.Len > 3 {
			in.Mask[i] = 2
		}
	}
	if pair, _, err := s.Loss(in, nil); err != nil || pair != loss {
		t.Errorf("loss %v as pairs (%v), want %v", pair, err, loss)
	}
}

// No earlier token may predict the first token of a segment.
func TestFirstTokenOfASegmentHasNoLoss(t *testing.T) {
	s := startTask(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{}, packedTask)
	in := packRows(openFixture(t, "base").batch())
	first := slices.Index(in.Mask, 2)

	losses := map[int32]float32{in.Tokens[first]: 0, nn.IgnoreIndex: 0}
	for label := range losses {
		in.Labels[first] = label
		loss, _, err := s.Loss(in, nil)
		if err != nil || loss == 0 || math.IsNaN(float64(loss)) {
			t.Fatalf("loss %v, %v", loss, err)
		}
		losses[label] = loss
	}

	if losses[in.Tokens[first]] != losses[nn.IgnoreIndex] {
		t.Errorf("losses %v depend on the label of a segment's first token", losses)
	}
}

func TestSegmentsOutOfOrderAreRefused(t *testing.T) {
	s := startTask(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{}, packedTask)
	for _, segments := range [][]int32{{1, 2, 1}, {1, -1, 1}} {
		_, _, err := s.Loss(shard.Batch{Rows: 1, Len: 3, Tokens: []int32{5, 6, 7}, Mask: segments}, nil)
		if err == nil || !strings.Contains(err.Error(), "comes after segment") {
			t.Errorf("segments %v: %v", segments, err)
		}
	}
}
