package tokenizer

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"

	"github.com/dlclark/regexp2/v2"
	"pgregory.net/rapid"
)

// hardTexts are texts that tokenizers often get wrong.
var hardTexts = []string{
	"", " ", "  ", "\t\tx", "a  b", "a \n b", "\r\n\r\n", "I'm we've they'll 's 'S ''re'", "don't", "x = y+1;",
	"func (r *Reader) Read(p []byte) (n int, err error)\n//",
	"naïve café", "日本語のテキスト", "emoji 👩‍👩‍👧 and 🇩🇪", "\u00a0\u2003 wide", "१२३ ½ Ⅷ", "e\u0301", "\x00\x01\x7f", "trailing  ",
	"\u0085x\u0085", "a\u200bb", "_id __init__ ___",
	strings.Repeat("=", 300), strings.Repeat(" ", 77) + "x", "1234567890", "３４", "\xff\xfe bad \xc3", "ſ K",
}

// small returns a small trained tokenizer.
func small(t testing.TB) *Tokenizer {
	t.Helper()
	text := strings.Join(hardTexts, "\n") + strings.Repeat("func the reader reads the text that the writer wrote\n\t\treturn nil, err\n", 9)
	dir := t.TempDir()
	if err := tokenizertest.Write(dir, text, 400, "<|endoftext|>", "<|pad|>"); err != nil {
		t.Fatal(err)
	}

	tok, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// letters generates texts of characters that the expressions treat differently.
var letters = rapid.StringOf(rapid.SampledFrom([]rune("aZ'stremvld09½ \t\n\r\u00a0\u0085\u2028_-=(é日ǅ\u0301\u200b٣Ⅷ👍ſK")))

// The hand-written splitters give the same words as their regular expressions.
func TestSplitMatchesTheExpressions(t *testing.T) {
	for expr, next := range expressions {
		re := regexp2.MustCompile(expr, regexp2.None)
		same := func(t interface{ Errorf(string, ...any) }, text string) {
			var want []string
			found, err := re.FindAllStringIndex(text, -1)
			for _, m := range found {
				want = append(want, text[m[0]:m[1]])
			}
			if got := wordsOf([]preTokenizer{{nextWord: next}}, text); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %q: %q, want %q, err %v", expr, text, got, want, err)
			}
		}

		for _, text := range hardTexts {
			same(t, text)
		}
		rapid.Check(t, func(t *rapid.T) { same(t, letters.Draw(t, "text")) })
	}
}

// textbook is BPE by its definition: it repeatedly merges the leftmost pair of the lowest rank.
func textbook(t *byteBPE, word string) []int32 {
	var ids []int32
	for i := range len(word) {
		ids = append(ids, t.bytes[word[i]])
	}

	for {
		at := -1
		best := merge{}
		for i := 1; i < len(ids); i++ {
			if m, ok := t.merges.get(pair{ids[i-1], ids[i]}); ok && (at < 0 || m.rank < best.rank) {
				at = i - 1
				best = m
			}
		}
		if at < 0 {
			return ids
		}
		ids = slices.Replace(ids, at, at+2, best.id)
	}
}

func TestMergingMatchesTheDefinition(t *testing.T) {
	tok := small(t)
	check := func(t interface{ Errorf(string, ...any) }, word string) {
		if got, want := tok.model.encode(word, nil), textbook(tok.model.(*byteBPE), word); word != "" && !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", word, got, want)
		}
	}

	for _, word := range hardTexts[1:] {
		check(t, word)
	}
	rapid.Check(t, func(t *rapid.T) { check(t, "a"+letters.Draw(t, "word")) })
}

func TestDecodeReturnsEveryByte(t *testing.T) {
	tok := small(t)
	for _, text := range hardTexts {
		if got := tok.Decode(tok.Encode(text, nil)); got != text {
			t.Errorf("%q is decoded as %q", text, got)
		}
	}
}

func TestEncodeAppendsAndDecodeSkips(t *testing.T) {
	tok := small(t)
	eos, ok := tok.EOS()
	if !ok || tok.Decode([]int32{eos}) != "<|endoftext|>" {
		t.Fatalf("EOS is %d, %v", eos, ok)
	}

	ids := tok.Encode("the<|endoftext|> text", []int32{7})
	at := slices.Index(ids, eos)
	if ids[0] != 7 || at < 0 || tok.Decode(ids[1:at]) != "the" || tok.Decode(ids[at+1:]) != " text" {
		t.Errorf("ids %v", ids)
	}
	if got := tok.DecodeText(append(ids[1:], -1, 1<<30)); got != "the text" {
		t.Errorf("without special tokens and invalid ids: %q", got)
	}

	if id, ok := tok.ID("<|pad|>"); !ok || id != 399 {
		t.Errorf("<|pad|> is %d, %v; want 399", id, ok)
	}
	if _, ok := tok.ID("no such token"); ok {
		t.Error("a text that is not a token has an id")
	}
	if tok.VocabSize() != 400 {
		t.Errorf("vocabulary %d, want 400", tok.VocabSize())
	}
}

// A long line of one repeated unit loses nothing: it is decoded to the same kinds of characters as
// a short one, and to as many for each unit. A step with quadratic time would take minutes.
func TestLongLines(t *testing.T) {
	testtool.Long(t)
	eachFixture(t, func(t *testing.T, tok *Tokenizer, _ []golden) {
		for _, unit := range []string{" ", "\n ", "a", "'", "1", "<", "▁", "é", "e\u0301", "\u0301", "字", "👍🏽"} {
			roundTrip := func(n int) string {
				// Go's NFC inserts U+034F after every 30 combining marks.
				return strings.ReplaceAll(tok.Decode(tok.Encode(strings.Repeat(unit, n), nil)), "\u034f", "")
			}

			// Decoded lengths grow evenly with n. WordPiece has one token for any word above 100 characters.
			const short = 128
			n := 1 << 16 / len(unit)
			first := roundTrip(short)
			second := roundTrip(2 * short)
			long := roundTrip(n)

			want := len(first) + (len(second)-len(first))*(n-short)/short
			if len(long) != want || strings.Trim(long, first) != "" || tok.Err() != nil {
				t.Errorf("%d times %q: %d bytes, %.20q (%v); want %d bytes like %.20q", n, unit, len(long), long, tok.Err(), want, first)
			}
		}
	})
}

// With one word of half a megabyte, quadratic time would take minutes.
func TestALongWord(t *testing.T) {
	tok := small(t)
	text := strings.Repeat("the", 1<<19/3)
	if tok.Decode(tok.Encode(text, nil)) != text {
		t.Error("decoding gives another text")
	}
}

func TestConcurrentEncode(t *testing.T) {
	tok := small(t)
	want := tok.Encode(strings.Join(hardTexts, " "), nil)

	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 5 {
				if got := tok.Encode(strings.Join(hardTexts, " "), nil); !slices.Equal(got, want) {
					t.Errorf("a goroutine gets other ids")
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkEncode(b *testing.B) {
	tok := small(b)
	text := strings.Repeat(strings.Join(hardTexts, " "), 20)
	var ids []int32
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		ids = tok.Encode(text, ids[:0])
	}
}

func TestWriteAndOpen(t *testing.T) {
	tok := small(t)
	dir := t.TempDir() + "/new"
	if err := tok.Write(dir); err != nil {
		t.Fatal(err)
	}

	reopened, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range append(hardTexts, "a<|endoftext|>b<|pad|>") {
		if got, want := reopened.Encode(text, nil), tok.Encode(text, nil); !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}

	a, _ := tok.EOS()
	if b, ok := reopened.EOS(); !ok || a != b {
		t.Errorf("EOS %d, want %d", b, a)
	}
}
