package tokenizer

import (
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"
)

// streamed returns the whole text of a stream for ids, and the offsets at which the parts ended.
func streamed(s *Stream, ids []int32) (text string, seams []int) {
	for _, id := range ids {
		text += s.Push(id)
		seams = append(seams, len(text))
	}
	return text + s.Flush(), seams
}

// checkStream checks that a stream gives the same text as DecodeText, and that no part ends
// inside a character.
func checkStream(t testing.TB, tok *Tokenizer, ids []int32) {
	t.Helper()
	got, seams := streamed(tok.Stream(), ids)
	want := tok.DecodeText(ids)
	if got != want {
		t.Errorf("%v: streamed %q, want %q", ids, got, want)
		return
	}

	start := map[int]bool{len(want): true}
	for at := range want {
		start[at] = true
	}
	for _, at := range seams {
		if !start[at] {
			t.Errorf("%v: a part of %q ends inside a character, at byte %d", ids, want, at)
		}
	}
}

func TestStreamMatchesDecodeText(t *testing.T) {
	eachFixture(t, func(t *testing.T, tok *Tokenizer, rows []golden) {
		for _, row := range rows {
			checkStream(t, tok, row.IDs)
			checkStream(t, tok, row.IDsSpecial)
		}

		// Half of the random ids come from the first 300, which include bytes and special tokens.
		r := rand.New(rand.NewPCG(1, 2))
		limits := []int{300, tok.VocabSize() + 2}
		for range 2000 {
			ids := make([]int32, r.IntN(12))
			for i := range ids {
				limit := limits[r.IntN(2)]
				ids[i] = int32(r.IntN(limit)) - 1
			}
			checkStream(t, tok, ids)
		}
	})
}

func TestStreamReturnsCharactersWhenComplete(t *testing.T) {
	tok := small(t)
	id := func(c byte) int32 { return tok.ids[string([]byte{c})] }
	s := tok.Stream()

	texts := []string{"a", "", "", "日", "\xff", "", "é"}
	for i, c := range []byte("a日\xffé") {
		want := texts[i]
		if got := s.Push(id(c)); got != want {
			t.Errorf("byte %d gives %q, want %q", i, got, want)
		}
	}

	if got := s.Push(id(0xe6)); got != "" {
		t.Errorf("the first of three bytes gives %q", got)
	}
	if got := s.Flush(); got != "\xe6" {
		t.Errorf("Flush gives %q, want the incomplete character", got)
	}
	if got := s.Push(id('b')) + s.Flush(); got != "b" {
		t.Errorf("the next text is %q, want b", got)
	}
}

// The held-back text stays short in a long stream, so the time per token does not grow.
func TestALongStream(t *testing.T) {
	tok := small(t)
	ids := tok.Encode(strings.Repeat("the text 日本\n", 1<<14), nil)
	s := tok.Stream()
	n := 0

	for _, id := range ids {
		n += len(s.Push(id))
		if held := len(s.text); held >= utf8.UTFMax {
			t.Fatalf("%d bytes are held back", held)
		}
	}
	if want := len(tok.DecodeText(ids)); n != want {
		t.Errorf("%d bytes, want %d", n, want)
	}
}

func BenchmarkStream(b *testing.B) {
	tok := small(b)
	ids := tok.Encode(strings.Join(hardTexts, " "), nil)
	s := tok.Stream()
	for b.Loop() {
		for _, id := range ids {
			s.Push(id)
		}
	}
}
