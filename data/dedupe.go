package data

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"carillon/data/chat"
	"carillon/data/schema"
)

// contentHash is a truncated SHA-256 of an example, or of a part of it. Two hashes collide with a probability of 2^-128.
type contentHash [16]byte

func (f contentHash) String() string { return hex.EncodeToString(f[:]) }

func (f contentHash) compare(other contentHash) int { return bytes.Compare(f[:], other[:]) }

// addHashes computes the hashes by which the examples are compared and split. Call it when their labels have their final spelling.
func (s exampleSet) addHashes(ctx context.Context) error {
	const what = "looking for duplicates"

	type hashes struct {
		Counts []byte // for each example, the number of its hashes
		Bytes  []byte
	}

	hashExample := func(i int) ([]contentHash, error) {
		x, err := s[i].load()
		if err != nil {
			return nil, err
		}

		input := inputOf(x)
		return append([]contentHash{contentOf(x), input}, linksOf(x, input)...), nil
	}

	all, err := cached(s, what, nil, func() (all hashes, _ error) {
		err := inParallel(ctx, len(s), hashExample, func(i int, list []contentHash) error {
			s.showProgress(what, i)
			all.Counts = append(all.Counts, byte(len(list)))
			for _, h := range list {
				all.Bytes = append(all.Bytes, h[:]...)
			}
			return nil
		})
		return all, err
	})
	if err != nil {
		return err
	}

	flat := make([]contentHash, 0, len(all.Bytes)/len(contentHash{}))
	for h := range slices.Chunk(all.Bytes, len(contentHash{})) {
		flat = append(flat, contentHash(h))
	}
	for i, n := range all.Counts {
		s[i].hashes = flat[:n:n]
		flat = flat[n:]
	}
	return nil
}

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

	return s.countAndDrop(drop, func(e entry) bool {
		isChunk := inText || e.Continued
		inText = e.Continued
		if isChunk {
			return false
		}

		key := content{contentHash: e.content(), validation: e.Validation}
		duplicate := seen[key]
		seen[key] = true
		return duplicate
	})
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
	if x.Type == schema.TypePretokenized {
		return contentOf(schema.Example{Type: x.Type, TokenIDs: x.TokenIDs})
	}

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
		hashTexts(h, normalized(text))
	}
	return contentHash(h.Sum(nil))
}

// normalized returns a text in NFKC and in lower case, with single spaces.
func normalized(text string) string {
	text = norm.NFKC.String(text)

	out := make([]byte, 0, len(text))
	previous := ' '
	for _, r := range text {
		if r < utf8.RuneSelf {
			r = foldedASCII[r]
		} else {
			r = folded(r)
		}

		if r != ' ' || previous != ' ' {
			out = utf8.AppendRune(out, r)
		}
		previous = r
	}
	return strings.TrimSuffix(string(out), " ")
}

// folded returns a character in lower case, or a space for any white space.
func folded(r rune) rune {
	if unicode.IsSpace(r) {
		return ' '
	}
	return unicode.ToLower(r)
}

var foldedASCII = func() (table [utf8.RuneSelf]rune) {
	for r := range table {
		table[r] = folded(rune(r))
	}
	return table
}()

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
