package tokenizer

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// bertNormalizer is BERT's normalizer: it removes control characters, replaces white space by
// spaces, puts spaces around Chinese characters, removes accents and converts to lower case.
// (https://github.com/google-research/bert, tokenization.py)
type bertNormalizer struct {
	clean, chinese, accents, lower bool
}

func newBertNormalizer(p *component) (normalizer, error) {
	var o struct {
		CleanText    *bool `json:"clean_text"`
		Chinese      *bool `json:"handle_chinese_chars"`
		StripAccents *bool `json:"strip_accents"` // null: the value of lowercase
		Lowercase    *bool `json:"lowercase"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}

	lower := valueOr(o.Lowercase, true)
	b := bertNormalizer{
		clean:   valueOr(o.CleanText, true),
		chinese: valueOr(o.Chinese, true),
		accents: valueOr(o.StripAccents, lower),
		lower:   lower,
	}
	return anywhere(b.normalize), nil
}

func (b bertNormalizer) normalize(text string) string {
	n := b.unchanged(text)
	if n == len(text) {
		return text
	}

	out := make([]byte, n, len(text)+len(text)/8)
	copy(out, text)
	nonASCII := false
	for i := n; i < len(text); {
		if c := text[i]; c < utf8.RuneSelf {
			out = b.appendASCII(out, c)
			i++
			continue
		}

		r, size := utf8.DecodeRuneInString(text[i:])
		i += size
		out = b.appendRune(out, r)
		nonASCII = true
	}

	text = string(out)
	if nonASCII && b.accents {
		text = stripNonspacing(plainNormalizers["NFD"](text))
	}
	if nonASCII && b.lower {
		text = lowercase(text)
	}
	return text
}

// unchanged returns how many bytes at the start of text need no change.
func (b bertNormalizer) unchanged(text string) int {
	for i := range len(text) {
		c := text[i]
		cleaned := b.clean && (c < ' ' || c == 0x7f)
		lowered := b.lower && 'A' <= c && c <= 'Z'
		if c >= utf8.RuneSelf || cleaned || lowered {
			return i
		}
	}
	return len(text)
}

func (b bertNormalizer) appendASCII(out []byte, c byte) []byte {
	switch {
	case b.lower && 'A' <= c && c <= 'Z':
		c += 'a' - 'A'
	case b.clean && (c == '\t' || c == '\n' || c == '\r'):
		c = ' '
	case b.clean && (c < ' ' || c == 0x7f):
		return out
	}
	return append(out, c)
}

func (b bertNormalizer) appendRune(out []byte, r rune) []byte {
	if b.clean {
		switch {
		case r == utf8.RuneError, isControl8(r):
			return out
		case unicode.IsSpace(r):
			return append(out, ' ')
		}
	}

	if b.chinese && isChinese(r) {
		out = append(out, ' ')
		return append(utf8.AppendRune(out, r), ' ')
	}
	return utf8.AppendRune(out, r)
}

// isChinese reports whether r is in one of the blocks that BERT counts as Chinese: CJK
// ideographs, but neither Kana nor Hangul.
func isChinese(r rune) bool {
	return (0x4e00 <= r && r <= 0x9fff) ||
		(0x3400 <= r && r <= 0x4dbf) ||
		(0x20000 <= r && r <= 0x2a6df) ||
		(0x2a700 <= r && r <= 0x2b73f) ||
		(0x2b740 <= r && r <= 0x2b81f) ||
		(0x2b920 <= r && r <= 0x2ceaf) ||
		(0xf900 <= r && r <= 0xfaff) ||
		(0x2f800 <= r && r <= 0x2fa1f)
}

// stripNonspacing removes nonspacing marks.
func stripNonspacing(text string) string {
	return strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf && isNonspacing8(r) {
			return -1
		}
		return r
	}, text)
}
