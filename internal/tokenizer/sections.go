package tokenizer

import "unicode/utf8"

// Sections encodes texts that have sections in common, such as the beginnings of one conversation. A section is the text
// between two added tokens, and is encoded only once. Sections is not safe for concurrent use.
type Sections struct {
	tok *Tokenizer
	ids map[section][]int32
}

type section struct {
	text string
	at   edge
}

// NewSections returns an encoder that has seen no section yet.
func (t *Tokenizer) NewSections() *Sections { return &Sections{tok: t, ids: map[section][]int32{}} }

// Encode returns the same ids as Tokenizer.Encode.
func (s *Sections) Encode(text string) (ids []int32) {
	if !utf8.ValidString(text) {
		return s.tok.Encode(text, nil)
	}
	defer s.tok.recoverLimit()

	ids = make([]int32, 0, len(text)/3)
	m := &s.tok.added[raw]
	done := 0
	for f, ok := m.find(text, 0, 0); ok; f, ok = m.find(text, done, f.next) {
		if f.from > done {
			ids = s.appendSection(ids, section{text: text[done:f.from], at: front.from(done)})
		}
		ids = append(ids, f.id)
		done = f.to
	}

	if done < len(text) {
		ids = s.appendSection(ids, section{text: text[done:], at: front.from(done)})
	}
	return ids
}

func (s *Sections) appendSection(dst []int32, part section) []int32 {
	if ids, ok := s.ids[part]; ok {
		return append(dst, ids...)
	}

	from := len(dst)
	dst = s.tok.encodePass(normalized, part.text, part.at, dst)
	s.ids[part] = dst[from:len(dst):len(dst)]
	return dst
}
