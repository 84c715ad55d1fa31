package tokenizer

import (
	"fmt"
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// spModel holds the used fields of a SentencePiece model file (tokenizer.model, spiece.model).
// The file is a protobuf message of type ModelProto; the field numbers come from
// sentencepiece_model.proto.
type spModel struct {
	pieces     []spPiece // indexed by id
	trainer    spTrainer
	normalizer spNormalizer
}

type spPiece struct {
	text  string
	score float32
	kind  uint64
}

// Types of pieces.
const (
	spNormal  = 1
	spUnknown = 2
	spControl = 3
	spUser    = 4
	spByte    = 6
)

type spTrainer struct {
	model        uint64 // spUnigram, spBPE, ...
	suffix       bool   // treat_whitespace_as_suffix
	byteFallback bool
	unk          int32
	bos          int32 // token id, or -1 if the model has no such token; likewise eos and pad
	eos          int32
	pad          int32
}

// Types of models.
const (
	spUnigram = 1
	spBPE     = 2
)

var spModels = map[uint64]string{spUnigram: "unigram", spBPE: "BPE", 3: "word", 4: "char"}

type spNormalizer struct {
	charsmap []byte // precompiled_charsmap
	prefix   bool   // add_dummy_prefix
	extra    bool   // remove_extra_whitespaces
	escape   bool   // escape_whitespaces
}

// parseSP parses a model file.
func parseSP(data []byte) (*spModel, error) {
	m := &spModel{
		trainer:    spTrainer{model: spUnigram, bos: 1, eos: 2, pad: none},
		normalizer: spNormalizer{prefix: true, extra: true, escape: true},
	}

	err := spFields(data, func(f spField) error {
		switch f.number {
		case 1:
			return m.addPiece(f)
		case 2:
			return spMessage("trainer_spec", f, m.trainer.read)
		case 3:
			return spMessage("normalizer_spec", f, m.normalizer.read)
		}
		return nil
	})
	if err != nil {
		return m, err
	}

	return m, m.check()
}

func (m *spModel) addPiece(f spField) error {
	p := spPiece{kind: spNormal}
	err := spMessage(fmt.Sprintf("pieces[%d]", len(m.pieces)), f, func(f spField) error {
		switch f.number {
		case 1:
			p.text = string(f.bytes)
		case 2:
			p.score = math.Float32frombits(uint32(f.value))
		case 3:
			p.kind = f.value
		}
		return nil
	})

	m.pieces = append(m.pieces, p)
	return err
}

func (t *spTrainer) read(f spField) error {
	switch f.number {
	case 3:
		t.model = f.value
	case 24:
		t.suffix = f.value != 0
	case 35:
		t.byteFallback = f.value != 0
	case 40:
		t.unk = int32(f.value)
	case 41:
		t.bos = int32(f.value)
	case 42:
		t.eos = int32(f.value)
	case 43:
		t.pad = int32(f.value)
	}
	return nil
}

func (n *spNormalizer) read(f spField) error {
	switch f.number {
	case 2:
		n.charsmap = f.bytes
	case 3:
		n.prefix = f.value != 0
	case 4:
		n.extra = f.value != 0
	case 5:
		n.escape = f.value != 0
	}
	return nil
}

// check returns an error for the first invalid field.
func (m *spModel) check() error {
	if m.trainer.model != spUnigram && m.trainer.model != spBPE {
		return fmt.Errorf("trainer_spec.model_type %d (%s) is not supported: expected unigram or BPE",
			m.trainer.model, spModels[m.trainer.model])
	}
	if len(m.pieces) == 0 || len(m.pieces) > maxVocab {
		return fmt.Errorf("%d pieces; expected 1 to %d: is this a SentencePiece model?", len(m.pieces), maxVocab)
	}

	seen := make(map[string]int, len(m.pieces))
	for id, p := range m.pieces {
		if err := p.check(); err != nil {
			return fmt.Errorf("pieces[%d]: %w", id, err)
		}
		if first, ok := seen[p.text]; ok {
			return fmt.Errorf("pieces[%d]: %q is the same as pieces[%d]", id, p.text, first)
		}
		seen[p.text] = id
	}

	unk := m.trainer.unk
	if unk < 0 || int(unk) >= len(m.pieces) || m.pieces[unk].kind != spUnknown {
		return fmt.Errorf("trainer_spec.unk_id %d: expected the id of a piece of type unknown", unk)
	}
	return nil
}

func (p spPiece) check() error {
	switch {
	case p.text == "" || len(p.text) > maxToken || !utf8.ValidString(p.text):
		return fmt.Errorf("piece %.40q: expected 1 to %d bytes of UTF-8", p.text, maxToken)
	case math.IsNaN(float64(p.score)) || math.IsInf(float64(p.score), 0):
		return fmt.Errorf("%q has score %v, expected a number", p.text, p.score)
	case p.kind < spNormal || (p.kind > spUser && p.kind != spByte):
		return fmt.Errorf("%q: type %d is not supported: expected normal, unknown, control, user-defined or byte", p.text, p.kind)
	}
	return nil
}

// spField is a field of a protobuf message.
type spField struct {
	number protowire.Number
	value  uint64 // a number, or the bits of a float32
	bytes  []byte // a string or a message
}

// spMessage calls visit with each field of a nested message, and adds the message's name to errors.
func spMessage(name string, f spField, visit func(spField) error) error {
	if f.bytes == nil {
		return fmt.Errorf("%s: expected a message", name)
	}
	if err := spFields(f.bytes, visit); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// spFields calls visit with each field of a message, in order.
func spFields(data []byte, visit func(spField) error) error {
	for at := 0; at < len(data); {
		number, kind, n := protowire.ConsumeTag(data[at:])
		if n < 0 {
			return protoError(at, n)
		}
		at += n

		f, n := spValue(number, kind, data[at:])
		if n < 0 {
			return protoError(at, n)
		}
		at += n

		if err := visit(f); err != nil {
			return err
		}
	}
	return nil
}

// spValue returns a field with its value, and the value's length, which is negative for an
// error.
func spValue(number protowire.Number, kind protowire.Type, data []byte) (f spField, n int) {
	f.number = number
	var bits uint32
	switch kind {
	case protowire.VarintType:
		f.value, n = protowire.ConsumeVarint(data)
	case protowire.Fixed32Type:
		bits, n = protowire.ConsumeFixed32(data)
		f.value = uint64(bits)
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(data)
	default:
		// Fields of other wire types are skipped.
		n = protowire.ConsumeFieldValue(number, kind, data)
	}
	return f, n
}

func protoError(at, n int) error {
	return fmt.Errorf("byte %d: %w: truncated, or not a SentencePiece model", at, protowire.ParseError(n))
}
