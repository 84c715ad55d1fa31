package data

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math"
	"strings"

	"golang.org/x/text/unicode/norm"

	"carillon/data/chat"
	"carillon/data/schema"
)

// contentHash is a truncated SHA-256 of an example, or of a part of it. Two hashes collide with a probability of 2^-128.
type contentHash [16]byte

func (f contentHash) String() string { return hex.EncodeToString(f[:]) }

// dropDuplicates counts the examples that equal an earlier one, and removes them if drop is set. A training example is
// never a duplicate of a validation example, or vice versa. A long text may have been read as several consecutive
// examples; such chunks are always kept.
func (s *exampleSet) dropDuplicates(drop bool) int {
	type content struct {
		contentHash
		validation bool
	}
	seen := map[content]bool{}
	inText := false // the previous example continues in this one

	return s.countAndDrop(drop, func(x schema.Example) bool {
		isChunk := inText || x.Continued
		inText = x.Continued
		if isChunk {
			return false
		}

		key := content{contentHash: contentOf(x), validation: x.Validation}
		duplicate := seen[key]
		seen[key] = true
		return duplicate
	})
}

// dropOverlap counts the training examples whose normalized input also occurs in a
// validation example, and removes them if drop is set.
func (s *exampleSet) dropOverlap(drop bool) int {
	validation := s.validationInputs()
	if len(validation) == 0 {
		return 0
	}

	return s.countAndDrop(drop, func(x schema.Example) bool { return !x.Validation && validation[inputOf(x)] })
}

func (s exampleSet) validationInputs() map[contentHash]bool {
	validation := map[contentHash]bool{}
	for _, x := range s {
		if x.Validation {
			validation[inputOf(x)] = true
		}

		// Scores such as similarity are symmetric: training on the pair (b, a) would reveal the score of the
		// validation pair (a, b). So the reversed pair counts as a validation input too.
		if x.Validation && x.Type == schema.TypeRegression && x.Text2 != "" {
			validation[inputOf(schema.Example{Text: x.Text2, Text2: x.Text})] = true
		}
	}
	return validation
}

// contentOf returns the hash of everything that an example trains on.
func contentOf(x schema.Example) contentHash {
	x = asHashed(x)

	h := sha256.New()
	hashTexts(h, x.Type, x.Text, x.Text2, x.Prompt, x.Completion, x.Label)
	for _, m := range x.Messages {
		hashTexts(h, m.Role, m.Content)
	}

	h.Write(binary.LittleEndian.AppendUint64(nil, math.Float64bits(x.Value)))
	h.Write(appendLists(chatDetails(&x), &x))
	return contentHash(h.Sum(nil))
}

// inputOf returns the hash of an example's input, after NFKC normalization, lowercasing and collapsing white space. If
// the input is empty, it hashes the completion instead.
func inputOf(x schema.Example) contentHash {
	x = asHashed(x)

	texts := []string{x.Text, x.Text2, x.Prompt}
	if n := len(x.Messages); n > 0 {
		for _, m := range x.Messages[:n-1] {
			texts = append(texts, m.Role, m.Content)
		}
	}
	if strings.Join(texts, "") == "" {
		texts = append(texts, x.Completion)
	}

	h := sha256.New()
	for _, text := range texts {
		hashTexts(h, strings.Join(strings.Fields(strings.ToLower(norm.NFKC.String(text))), " "))
	}
	return contentHash(h.Sum(nil))
}

// asHashed prepares an example for hashing. A GRPO prompt has no answer, so the columns that its graders read, such as the
// reference solution, take the answer's place. Do not change this: the hashes determine the validation split.
func asHashed(x schema.Example) schema.Example {
	if x.GraderColumns == "" {
		return x
	}
	return x.WithAnswer(chat.Message{Role: "assistant", Content: x.GraderColumns})
}

// hashTexts hashes each text with its length, so that ("ab", "c") and ("a", "bc") differ.
func hashTexts(h hash.Hash, texts ...string) {
	for _, text := range texts {
		h.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(text))))
		h.Write([]byte(text))
	}
}
