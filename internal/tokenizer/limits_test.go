package tokenizer

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// tinyFile returns a tokenizer.json with a few tokens, and with further parts.
func tinyFile(parts string) []byte {
	return []byte(`{"model":{"type":"BPE","unk_token":"?","vocab":{"?":0,"a":1,"b":2},"merges":[]},` + parts + `}`)
}

// repeated returns a Sequence of n equal components.
func repeated(field string, n int, component string) string {
	return fmt.Sprintf(`{"type":"Sequence","%s":[%s]}`, field, strings.Repeat(component+",", n-1)+component)
}

func TestFilesThatWouldTakeTooMuchAreRefused(t *testing.T) {
	long, _ := json.Marshal(strings.Repeat("a", 2000))
	nested := `{"type":"NFC"}`
	for range 10 {
		nested = repeated("normalizers", 1, nested)
	}

	for name, tt := range map[string]struct{ parts, want string }{
		"long added token": {fmt.Sprintf(`"added_tokens":[{"id":3,"content":%s}]`, long), "2000 bytes; the limit is 1024"},
		"long replacement": {
			fmt.Sprintf(`"normalizer":{"type":"Replace","pattern":{"String":"a"},"content":%s}`, long), "the limit is 1024",
		},
		"long prefix":      {fmt.Sprintf(`"normalizer":{"type":"Prepend","prepend":%s}`, long), "the limit is 1024"},
		"many normalizers": {`"normalizer":` + repeated("normalizers", 1000, `{"type":"NFC"}`), "more than 100 components"},
		"nested sequences": {`"normalizer":` + nested, "nested more than 4 deep"},
		"a long expression": {
			fmt.Sprintf(`"pre_tokenizer":{"type":"Split","pattern":{"Regex":"%s"},"behavior":"Isolated"}`, strings.Repeat("a", 20000)),
			"20000 bytes; the limit is",
		},
		"doubled added token": {
			`"added_tokens":[{"id":3,"content":"ab","normalized":true}],"normalizer":` +
				repeated("normalizers", 60, `{"type":"Replace","pattern":{"String":"a"},"content":"aa"}`), "the limit is a factor of 64",
		},
		"many special tokens": {
			`"post_processor":{"type":"TemplateProcessing","single":[{"Sequence":{"id":"A"}},{"SpecialToken":{"id":"x"}}],` +
				`"pair":[{"Sequence":{"id":"A"}},{"Sequence":{"id":"B"}}],"special_tokens":{"x":{"id":"x","tokens":[],"ids":[` +
				strings.Repeat("1,", 2000) + `1]}}}`, "more than 1000 special tokens",
		},
	} {
		if _, err := Parse(tinyFile(tt.parts)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %.200v; want %q", name, err, tt.want)
		}
	}
}

// A few steps that each double a text, or an expression that tries every way to split it, must
// end with an error.
func TestTextsThatWouldTakeTooMuch(t *testing.T) {
	defer func(d time.Duration, n int) { maxMatchTime, maxPiece = d, n }(maxMatchTime, maxPiece)
	maxMatchTime = 10 * time.Millisecond
	maxPiece = 1 << 20

	double := `{"type":"Replace","pattern":{"String":"a"},"content":"aa"}`
	matched := `{"type":"Replace","pattern":{"Regex":"a"},"content":"aa"}`
	slow := `"pattern":{"Regex":"(?:a|aa|aaa)+(?=!)"}`

	for name, parts := range map[string]string{
		"doubled text":          `"normalizer":` + repeated("normalizers", 60, double),
		"doubled by expression": `"normalizer":` + repeated("normalizers", 60, matched),
		"doubled when decoded":  `"decoder":` + repeated("decoders", 60, double),
		"slow expression":       `"pre_tokenizer":{"type":"Split","behavior":"Isolated",` + slow + `}`,
		"slow when decoded": `"added_tokens":[{"id":3,"content":"` + strings.Repeat("a", 100) +
			`"}],"decoder":{"type":"Replace","content":"",` + slow + `}`,
	} {
		tok, err := Parse(tinyFile(parts))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if err := tok.Err(); err != nil {
			t.Errorf("%s: an error before there is a text: %v", name, err)
		}

		tok.Decode(tok.Encode(strings.Repeat("a", 100), nil))
		if tok.Err() == nil {
			t.Errorf("%s: no error", name)
		}

		s := tok.Stream()
		s.Push(1)
		s.Flush()
	}
}

// Pieces that are all contained in each other can be merged in a number of ways that grows with
// the cube of their length.
func TestSentencePieceModelWithTooManyMerges(t *testing.T) {
	var model []byte
	add := func(text string, kind uint64) {
		piece := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), text)
		piece = protowire.AppendVarint(protowire.AppendTag(piece, 3, protowire.VarintType), kind)
		model = protowire.AppendBytes(protowire.AppendTag(model, 1, protowire.BytesType), piece)
	}

	add("<unk>", spUnknown)
	for n := range maxToken {
		add(strings.Repeat("a", n+1), spNormal)
	}

	m, err := parseSP(model)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.merges(); err == nil || !strings.Contains(err.Error(), "too many ways") {
		t.Errorf("%v; want that there are too many merges", err)
	}
}
