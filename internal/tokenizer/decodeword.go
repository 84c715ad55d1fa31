package tokenizer

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// metaspaceStep replaces space marks ("▁") by spaces. If encoding prepends a mark to each text, the marks of the
// first piece are removed instead: "▁a", "▁b" becomes "a b".
type metaspaceStep struct {
	emit  func(string)
	mark  string
	space string // replacement for a mark: " ", or "" in the first piece
}

func newMetaspaceStep(p *component) (startDecoder, error) {
	o, err := p.metaspace()
	if err != nil {
		return nil, err
	}

	first := ""
	if o.PrependScheme == "never" {
		first = " "
	}

	return func(emit func(string)) decodeStep {
		return &metaspaceStep{emit: emit, mark: o.Replacement, space: first}
	}, nil
}

func (s *metaspaceStep) push(piece string) {
	s.emit(strings.ReplaceAll(piece, s.mark, s.space))
	s.space = " "
}

func (s *metaspaceStep) end() {}

// wordPieceStep removes the prefix ("##") of pieces that continue a word, and puts a space
// before the others.
type wordPieceStep struct {
	emit    func(string)
	prefix  string
	cleanup bool
	started bool
}

func newWordPieceStep(p *component) (startDecoder, error) {
	o := struct {
		Prefix  string `json:"prefix"`
		Cleanup bool   `json:"cleanup"`
	}{Prefix: "##", Cleanup: true}
	if err := p.read(&o); err != nil {
		return nil, err
	}

	return func(emit func(string)) decodeStep {
		return &wordPieceStep{emit: emit, prefix: o.Prefix, cleanup: o.Cleanup}
	}, nil
}

func (s *wordPieceStep) push(piece string) {
	if s.started {
		if rest, ok := strings.CutPrefix(piece, s.prefix); ok {
			piece = rest
		} else {
			piece = " " + piece
		}
	}
	s.started = true

	if s.cleanup {
		piece = tidyEnglish(piece)
	}
	s.emit(piece)
}

func (s *wordPieceStep) end() {}

// tidyEnglish removes spaces before punctuation and contractions, with the rules of the
// tokenizers library in their order.
func tidyEnglish(piece string) string {
	for _, rule := range tidyRules {
		piece = strings.ReplaceAll(piece, rule[0], rule[1])
	}
	return piece
}

var tidyRules = [][2]string{
	{" .", "."}, {" ?", "?"}, {" !", "!"}, {" ,", ","}, {" ' ", "'"}, {" n't", "n't"}, {" 'm", "'m"},
	{" do not", " don't"}, {" 's", "'s"}, {" 've", "'ve"}, {" 're", "'re"},
}

// suffixStep replaces the suffix at the end of a word ("</w>") by a space, and removes it from
// the last piece. It cannot know in advance which piece is the last, so its output lags by one piece.
type suffixStep struct {
	emit    func(string)
	suffix  string
	last    string
	hasLast bool
}

func newSuffixStep(p *component) (startDecoder, error) {
	o := struct {
		Suffix string `json:"suffix"`
	}{Suffix: "</w>"}
	if err := p.read(&o); err != nil {
		return nil, err
	}

	return func(emit func(string)) decodeStep { return &suffixStep{emit: emit, suffix: o.Suffix} }, nil
}

func (s *suffixStep) push(piece string) {
	s.flush(" ")
	s.last = piece
	s.hasLast = true
}

func (s *suffixStep) end() { s.flush("") }

func (s *suffixStep) flush(space string) {
	if s.hasLast {
		s.emit(strings.ReplaceAll(s.last, s.suffix, space))
	}
	s.hasLast = false
}

// stripStep trims a character from both ends of each piece.
//
// After a Fuse, the whole text counts as one piece, although it arrives in parts. The step then holds back the
// trailing characters of each part, and emits them only if more text follows.
type stripStep struct {
	emit        func(string)
	content     string // the character to trim
	start, stop int    // maximum number of characters to trim at the start, and at the end
	fused       bool   // the pieces are parts of a single one

	front int // number of characters still to remove at the start
	held  int // number of characters held back
}

func newStrip(p *component, fused bool) (startDecoder, error) {
	var o struct {
		Content string `json:"content"`
		Start   int    `json:"start"`
		Stop    int    `json:"stop"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}
	if utf8.RuneCountInString(o.Content) != 1 || o.Start < 0 || o.Stop < 0 {
		return nil, fmt.Errorf(`decoder "Strip": content %q, start %d, stop %d: expected one character and numbers of at least 0`,
			o.Content, o.Start, o.Stop)
	}

	return func(emit func(string)) decodeStep {
		return &stripStep{emit: emit, content: o.Content, start: o.Start, stop: o.Stop, fused: fused, front: o.Start}
	}, nil
}

func (s *stripStep) push(piece string) {
	for s.front > 0 && strings.HasPrefix(piece, s.content) {
		piece = piece[len(s.content):]
		s.front--
	}
	if piece != "" {
		s.front = 0 // The text has begun, so later parts keep their leading characters.
	}

	// Put back the characters that were held, and hold those that now end the text.
	piece = strings.Repeat(s.content, s.held) + piece
	s.held = 0
	for s.held < s.stop && strings.HasSuffix(piece, s.content) {
		piece = piece[:len(piece)-len(s.content)]
		s.held++
	}
	s.emit(piece)

	if !s.fused {
		s.front = s.start
		s.held = 0
	}
}

func (s *stripStep) end() {}
