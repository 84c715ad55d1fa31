package tokenizer

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// normalizer changes a section of text before it is split into words.
type normalizer func(text string, at edge) string

// newNormalizers creates the normalizers in a file, in the order in which they are applied.
func newNormalizers(p *component) ([]normalizer, error) {
	parts, err := p.flatten("normalizers")
	if err != nil {
		return nil, err
	}

	var all []normalizer
	for _, p := range parts {
		n, err := newNormalizer(p)
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

func newNormalizer(p *component) (normalizer, error) {
	if change, ok := plainNormalizers[p.Type]; ok {
		return anywhere(change), p.read(&struct{}{})
	}

	switch p.Type {
	case "Replace":
		var o replaceOptions
		if err := p.read(&o); err != nil {
			return nil, err
		}
		change, err := newReplacer(o.Pattern, o.Content)
		if err != nil {
			return nil, p.wrapError(err)
		}
		return anywhere(change), nil
	case "Prepend":
		return newPrepend(p)
	case "Strip":
		return newStripSpace(p)
	case "BertNormalizer":
		return newBertNormalizer(p)
	case "Precompiled":
		return newPrecompiled(p)
	}
	return nil, p.unsupported("NFC, NFD, NFKC, NFKD, Lowercase, StripAccents, Nmt, ByteLevel, Replace, Prepend, Strip, BertNormalizer, " +
		"Precompiled or a Sequence of them")
}

// plainNormalizers are the normalizers without options.
var plainNormalizers = map[string]func(string) string{
	"NFC":          form(norm.NFC),
	"NFD":          form(norm.NFD),
	"NFKC":         form(norm.NFKC),
	"NFKD":         form(norm.NFKD),
	"Lowercase":    lowercase,
	"StripAccents": stripAccents,
	"Nmt":          nmt,
	byteLevel:      toAlphabet,
}

// anywhere turns change into a normalizer that treats a section of text the same, whatever precedes it.
func anywhere(change func(string) string) normalizer {
	return func(text string, _ edge) string { return change(text) }
}

func isASCII(text string) bool {
	for i := range len(text) {
		if text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// lowercase converts each character without regard to its context: Σ becomes σ, never the word-final form ς.
func lowercase(text string) string {
	// İ is the only character whose lower case has two code points.
	text = strings.ReplaceAll(text, "İ", "i\u0307")
	return strings.ToLower(text)
}

// stripAccents removes combining marks. It leaves a precomposed letter such as "é" unchanged, so tokenizers
// run NFD first.
func stripAccents(text string) string {
	if isASCII(text) {
		return text
	}

	return strings.Map(func(r rune) rune {
		if isMark9(r) {
			return -1
		}
		return r
	}, text)
}

// nmt removes control characters, and replaces tabs, line breaks and some invisible characters by spaces. This is
// the cleaning step of SentencePiece's normalization rule nmt_nfkc.
func nmt(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t', r == '\n', r == '\f', r == '\r', r == 0x1680, 0x200b <= r && r <= 0x200f,
			r == 0x2028, r == 0x2029, r == 0x2581, r == 0xfeff, r == utf8.RuneError:
			return ' '
		case 0 < r && r < ' ', r == 0x7f, r == 0x8f, r == 0x9f:
			return -1
		}
		return r
	}, text)
}

// newPrepend returns a normalizer that adds a prefix to text that is not empty.
func newPrepend(p *component) (normalizer, error) {
	var o struct {
		Prepend string `json:"prepend"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}
	if err := checkToken(o.Prepend); err != nil {
		return nil, p.wrapError(err)
	}

	return func(text string, at edge) string {
		if text == "" || at == joined {
			return text
		}
		return o.Prepend + text
	}, nil
}

// newStripSpace returns a normalizer that removes white space at the start or end.
func newStripSpace(p *component) (normalizer, error) {
	var o struct {
		Left  *bool `json:"strip_left"`
		Right *bool `json:"strip_right"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}
	if o.Left == nil || o.Right == nil {
		return nil, p.wrapError(errors.New("expected the options \"strip_left\" and \"strip_right\""))
	}

	return anywhere(func(text string) string {
		if *o.Left {
			text = strings.TrimLeftFunc(text, unicode.IsSpace)
		}
		if *o.Right {
			text = strings.TrimRightFunc(text, unicode.IsSpace)
		}
		return text
	}), nil
}
