package tokenizer

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// decodeStep is one stage of the decoding pipeline. It receives pieces of text, at first one for each token, and
// passes its output to the emit function that it was started with. Decode and Stream use the same steps, so that
// they give the same text.
type decodeStep interface {
	push(piece string)
	end() // called after the last piece
}

// startDecoder creates the state for decoding one text. The step that it returns passes its output to emit.
type startDecoder func(emit func(string)) decodeStep

// newDecoder creates the decoder that p describes. If p is nil, the decoder joins the pieces with spaces. A
// ByteLevel decoder outside a Sequence has nothing to do, because setVocab has already converted the tokens to bytes.
func newDecoder(p *component) (startDecoder, error) {
	if p == nil {
		return func(emit func(string)) decodeStep { return &spacedStep{emit: emit} }, nil
	}
	if p.Type == byteLevel {
		return newIdentityStep, p.read(&byteLevelOptions{})
	}

	list, err := p.flatten("decoders")
	if err != nil {
		return nil, err
	}

	starts := []startDecoder{newIdentityStep}
	inParts := false
	for i, p := range list {
		start, err := newDecodeStep(p, inParts)
		if err != nil {
			return nil, err
		}
		starts = append(starts, start)

		// Fuse and ByteLevel join all pieces into one, which would hold back a Stream's output until the end.
		// Skip the join if the remaining steps do not need it.
		if p.Type != "Fuse" && p.Type != byteLevel {
			continue
		}
		inParts = canWorkOnParts(list[i+1:])
		if !inParts {
			starts = append(starts, func(emit func(string)) decodeStep { return &fuseStep{emit: emit} })
		}
	}

	return newDecodeSequence(starts), nil
}

// canWorkOnParts reports whether steps can process a text part by part, with the same result as if they got it in
// one piece.
func canWorkOnParts(steps []*component) bool {
	return !slices.ContainsFunc(steps, func(p *component) bool { return p.Type != "Strip" && p.Type != "Fuse" })
}

// fuseStep joins all pieces into one.
type fuseStep struct {
	emit func(string)
	all  strings.Builder
}

func (s *fuseStep) push(piece string) { s.all.WriteString(piece) }
func (s *fuseStep) end()              { s.emit(s.all.String()) }

// newIdentityStep returns a step that changes nothing.
func newIdentityStep(emit func(string)) decodeStep {
	return mapStep{emit: emit, change: unchanged}
}

// newDecodeSequence connects steps: the output of each goes to the next.
func newDecodeSequence(starts []startDecoder) startDecoder {
	return func(emit func(string)) decodeStep {
		steps := make(decodeSequence, len(starts))

		// Start the last step first, because each step needs the input of its successor.
		output := emit
		for i := len(starts) - 1; i >= 0; i-- {
			steps[i] = starts[i](output)
			output = limitedInput(steps[i])
		}
		return steps
	}
}

// limitedInput returns a function that pushes a piece to step, and panics with a limitError if the piece is too long.
func limitedInput(step decodeStep) func(piece string) {
	return func(piece string) {
		if len(piece) > maxPiece {
			err := fmt.Errorf("the tokenizer's decoder produces a piece of more than %d MiB, the limit", maxPiece>>20)
			panic(limitError{error: err})
		}
		step.push(piece)
	}
}

type decodeSequence []decodeStep

func (r decodeSequence) push(piece string) { r[0].push(piece) }

func (r decodeSequence) end() {
	for _, s := range r {
		s.end()
	}
}

// newDecodeStep creates one step. inParts is set if the step follows a Fuse or ByteLevel, which should join the text
// into one piece, but newDecoder has left out that join to allow streaming. The step must then treat the pieces that
// it receives as consecutive parts of a single one.
func newDecodeStep(p *component, inParts bool) (startDecoder, error) {
	switch p.Type {
	case "Strip":
		return newStrip(p, inParts)
	case "Fuse":
		return newIdentityStep, p.read(&struct{}{})
	case byteLevel:
		return mapping(bytesOfPiece), p.read(&byteLevelOptions{})
	case "Replace":
		var o replaceOptions
		if err := p.read(&o); err != nil {
			return nil, err
		}
		replace, err := newReplacer(o.Pattern, o.Content)
		return mapping(replace), err
	case "ByteFallback":
		return func(emit func(string)) decodeStep { return &byteFallbackStep{emit: emit} }, p.read(&struct{}{})
	case "Metaspace":
		return newMetaspaceStep(p)
	case "WordPiece":
		return newWordPieceStep(p)
	case "BPEDecoder":
		return newSuffixStep(p)
	}
	return nil, p.unsupported("ByteLevel, WordPiece, Metaspace, BPEDecoder, Replace, ByteFallback, Fuse, Strip or a Sequence of them")
}

// mapStep changes each piece independently.
type mapStep struct {
	emit   func(string)
	change func(string) string
}

func (s mapStep) push(piece string) { s.emit(s.change(piece)) }
func (s mapStep) end()              {}

func unchanged(piece string) string { return piece }

// mapping returns a decoder that applies change to each piece.
func mapping(change func(string) string) startDecoder {
	return func(emit func(string)) decodeStep { return mapStep{emit: emit, change: change} }
}

// bytesOfPiece converts a piece from GPT-2's alphabet to bytes. It returns other pieces
// unchanged.
func bytesOfPiece(piece string) string {
	if text, err := fromAlphabet(piece); err == nil {
		return text
	}
	return piece
}

// spacedStep puts a space between pieces.
type spacedStep struct {
	emit    func(string)
	started bool
}

func (s *spacedStep) push(piece string) {
	if s.started {
		piece = " " + piece
	}
	s.started = true
	s.emit(piece)
}

func (s *spacedStep) end() {}

// byteFallbackStep turns a run of tokens such as <0x0A> into text. If the bytes are not valid
// UTF-8, each becomes U+FFFD. The step therefore buffers a run until it has ended.
type byteFallbackStep struct {
	emit func(string)
	run  []byte
}

func (s *byteFallbackStep) push(piece string) {
	if c, ok := byteOfToken(piece); ok {
		s.run = append(s.run, c)
		return
	}

	s.end()
	s.emit(piece)
}

func (s *byteFallbackStep) end() {
	switch {
	case len(s.run) == 0:
		return
	case utf8.Valid(s.run):
		s.emit(string(s.run))
	default:
		s.emit(strings.Repeat("\uFFFD", len(s.run)))
	}
	s.run = s.run[:0]
}

// byteOfToken returns the byte of a token such as "<0x0A>".
func byteOfToken(piece string) (byte, bool) {
	if len(piece) != 6 || piece[:3] != "<0x" || piece[5] != '>' {
		return 0, false
	}
	c, err := strconv.ParseUint(piece[3:5], 16, 8)
	return byte(c), err == nil
}
