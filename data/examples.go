package data

import (
	"context"
	"fmt"
	"slices"

	"carillon/data/cache"
	"carillon/data/schema"
	"carillon/data/swap"
)

// entry is what stays in memory of an example. Its size does not depend on the example's texts, which load reads from disk.
// The exported fields are cached. Those that schema.Example has too replace its values.
type entry struct {
	origin *origin
	Record int // index among the origin's records

	Type, Label       string
	SplitKey, Stratum string
	Value             float64
	Set               int

	Continued, Validation        bool
	IsChat, IsPair, HasNegatives bool

	// Tokens estimates the tokens that a language model reads and writes, or is 0 for an example with a label.
	Tokens int32

	swapped  int32     // k for the k-th swapped copy of the record, or 0
	positive *entry    // the example of the same class whose text is this one's positive, or nil
	part     *textPart // nil unless a fork has cut the record's text

	// hashes are contentOf, inputOf and then linksOf. They are set by addHashes.
	hashes []contentHash
}

// newEntry returns the entry of an example, without its place on disk.
func newEntry(x schema.Example) entry {
	return entry{
		Type:         x.Type,
		Label:        x.Label,
		SplitKey:     x.SplitKey,
		Stratum:      x.Stratum,
		Value:        x.Value,
		Set:          x.Set,
		Continued:    x.Continued,
		Validation:   x.Validation,
		IsChat:       isChat(x),
		IsPair:       x.Text2 != "",
		HasNegatives: x.Negatives != nil,
		Tokens:       int32(estimateTokens(x)),
	}
}

// estimateTokens estimates entry.Tokens without a tokenizer, because the validation set must be the same for every base model.
func estimateTokens(x schema.Example) int {
	const bytesPerToken = 4

	size := len(x.Prompt) + len(x.Completion)
	for _, m := range x.Messages {
		size += len(m.Content)
	}
	if x.Rejected != nil {
		size += len(x.Rejected.Content)
	}
	if x.Type == schema.TypeText {
		size += len(x.Text)
	}
	return len(x.TokenIDs) + size/bytesPerToken
}

// meanTokens returns the mean of entry.Tokens.
func (s exampleSet) meanTokens() int {
	sum := 0
	for _, e := range s {
		sum += int(e.Tokens)
	}
	return sum / max(1, len(s))
}

func (e entry) content() contentHash { return e.hashes[0] }
func (e entry) input() contentHash   { return e.hashes[1] }
func (e entry) links() []contentHash { return e.hashes[2:] }

// origin is the dataset that some entries are from.
type origin struct {
	path  string
	index int                                      // position among the recipe's datasets and test_datasets
	read  func(record int) (schema.Example, error) // safe for concurrent use
	key   cache.Key                                // identifies what read returns

	listRenames []listRename // applied in order to each example that is read
	swaps       *swap.Lists  // nil unless some entries are swapped copies

	cache *cache.Cache // nil for a small dataset
	env   Env
}

// load reads the whole example from disk.
func (e entry) load() (schema.Example, error) {
	x, err := e.origin.read(e.Record)
	if err != nil {
		return x, err
	}

	for _, rename := range e.origin.listRenames {
		rename.apply(&x)
	}
	if e.part != nil {
		x.Text = e.part.of(x.Text)
		x.Record = x.Record.WithText(x.Text)
	}
	if e.swapped > 0 {
		x = e.origin.swaps.Copies(x)[e.swapped-1].Example
	}

	x.Label = e.Label
	x.SplitKey = e.SplitKey
	x.Stratum = e.Stratum
	x.Set = e.Set
	x.Continued = e.Continued
	x.Validation = e.Validation

	if e.positive != nil {
		other, err := e.positive.load()
		if err != nil {
			return x, err
		}
		x.Positives = []string{other.Text}
	}
	return x, nil
}

// from returns the example's file and line, for a message. If the disk fails, it names only the dataset.
func (e entry) from() string {
	x, err := e.load()
	if err != nil {
		return fmt.Sprintf("a record of %s (%v)", e.origin.path, err)
	}
	return x.From
}

// exampleSet is a list of examples in the order of the data. Methods that remove or change examples return counts
// for the Report.
type exampleSet []entry

// countAndDrop counts the matching examples, and removes them if drop is set.
func (s *exampleSet) countAndDrop(drop bool, matches func(entry) bool) (count int) {
	*s = slices.DeleteFunc(*s, func(e entry) bool {
		match := matches(e)
		if match {
			count++
		}
		return match && drop
	})
	return count
}

// drop removes the matching examples, and returns their number.
func (s *exampleSet) drop(matches func(entry) bool) int { return s.countAndDrop(true, matches) }

// dropAt removes the examples with the given indexes, which must be ascending.
func (s *exampleSet) dropAt(indexes []int) {
	kept := (*s)[:0]
	for i, e := range *s {
		if _, isListed := slices.BinarySearch(indexes, i); !isListed {
			kept = append(kept, e)
		}
	}
	*s = kept
}

// where returns a copy with only the matching examples.
func (s exampleSet) where(matches func(entry) bool) (matching exampleSet) {
	for _, e := range s {
		if matches(e) {
			matching = append(matching, e)
		}
	}
	return matching
}

// all reports whether every example matches. It returns false for an empty set.
func (s exampleSet) all(matches func(entry) bool) bool {
	return len(s) > 0 && !slices.ContainsFunc(s, func(e entry) bool { return !matches(e) })
}

// hasType reports whether some example has one of the record types.
func (s exampleSet) hasType(types ...string) bool {
	return slices.ContainsFunc(s, func(e entry) bool { return slices.Contains(types, e.Type) })
}

func (s exampleSet) hasChats() bool {
	return slices.ContainsFunc(s, func(e entry) bool { return e.IsChat })
}
func (s exampleSet) hasPairs() bool {
	return slices.ContainsFunc(s, func(e entry) bool { return e.IsPair })
}

func (s exampleSet) countValidation() (n int) {
	for _, e := range s {
		if e.Validation {
			n++
		}
	}
	return n
}

func isValidation(e entry) bool { return e.Validation }

func isChat(x schema.Example) bool { return len(x.Messages) > 0 }

// origins returns the distinct datasets of the examples.
func (s exampleSet) origins() (all []*origin) {
	for _, e := range s {
		if !slices.Contains(all, e.origin) {
			all = append(all, e.origin)
		}
	}
	return all
}

// load reads all examples into memory.
func (s exampleSet) load(ctx context.Context) ([]schema.Example, error) {
	var all []schema.Example
	for _, e := range s {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		x, err := e.load()
		if err != nil {
			return nil, err
		}
		all = append(all, x)
	}
	return all, nil
}
