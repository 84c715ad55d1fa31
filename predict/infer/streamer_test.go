package infer

import (
	"math/rand/v2"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
)

// bytewise returns a tokenizer with one token for each byte.
func bytewise(t *testing.T) *tokenizer.Tokenizer {
	t.Helper()
	tokenizerDir := t.TempDir()
	if err := tokenizertest.Write(tokenizerDir, "the bell rings", 257, "<|endoftext|>"); err != nil {
		t.Fatal(err)
	}

	tok, err := tokenizer.Open(tokenizerDir, "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// A streamer holds back partial characters, and text that may start a stop string.
func TestTextStreamer(t *testing.T) {
	tok := bytewise(t)
	for _, tt := range []struct {
		text    string
		stops   []string
		emitted []string
	}{
		{"héé", nil, []string{"h", "é", "é"}},
		{"a\n\nb", []string{"\n\n"}, []string{"a"}},
		{"a\nb", []string{"\n\n"}, []string{"a", "\nb"}},
		{"aab", []string{"ab"}, []string{"a"}},
		{"a end", []string{" end", "nd"}, []string{"a"}},
		{"a en", []string{" end"}, []string{"a", " en"}},
		{"xabcy", []string{"abcd", "bc"}, []string{"x", "a"}},
		{"no", []string{"é"}, []string{"n", "o"}},
		{"è", []string{"é"}, []string{"è"}},
	} {
		var emitted []string
		f := &textStreamer{
			decoder: chat.NewReasoningParser(tok, job.ReasoningTags{}, nil),
			stops:   tt.stops,
			onText:  func(text string) { emitted = append(emitted, text) },
		}
		for _, id := range tok.Encode(tt.text, nil) {
			f.push(id)
		}
		whole := f.finish()

		if got, want := strings.Join(emitted, "|"), strings.Join(tt.emitted, "|"); got != want {
			t.Errorf("%q with stops %q: emitted %q, want %q", tt.text, tt.stops, got, want)
		}
		if want, _ := cutAtStop(tt.text, tt.stops); whole != want || strings.Join(emitted, "") != want {
			t.Errorf("%q with stops %q: %q, want %q", tt.text, tt.stops, whole, want)
		}
	}
}

// For any text and stop strings, the streamed text ends before the stop string that is
// complete first.
func TestStreamedTextEndsBeforeTheFirstStop(t *testing.T) {
	tok := bytewise(t)
	draw := rand.New(rand.NewPCG(1, 2))
	random := func(n int) string {
		var b strings.Builder
		for range n {
			b.WriteString([]string{"a", "b", "é"}[draw.IntN(3)])
		}
		return b.String()
	}

	for range 2000 {
		text := random(12)
		stops := []string{random(1 + draw.IntN(4)), random(1 + draw.IntN(4))}
		f := &textStreamer{decoder: chat.NewReasoningParser(tok, job.ReasoningTags{}, nil), stops: stops}

		want := text
		found := false
		for n := range len(text) {
			if rest, ok := cutAtStop(text[:n+1], stops); ok && !found {
				want = rest
				found = true
			}
		}

		for _, id := range tok.Encode(text, nil) {
			f.push(id)
		}
		if got := f.finish(); got != want || f.stopped != found {
			t.Fatalf("%q with stops %q: %q, ended %v; want %q, %v", text, stops, got, f.stopped, want, found)
		}
	}
}
