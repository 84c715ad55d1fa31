package data

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"carillon/data/chat"
	"carillon/data/schema"
)

// Examples that share a prompt normally stay on one side of the validation split. A generic prompt, such as "Write a poem."
// or a greeting, is exempt, because its examples could fill the whole validation set. A prompt is generic if it occurs in
// more than a tenth of the examples, and in more than genericPromptExamples.
const genericPromptExamples = 20

func isGeneric(withPrompt, all int) bool { return withPrompt > max(genericPromptExamples, all/10) }

// SharedFirstTexts finds the texts that are the first text of several pairs, such as a premise with several hypotheses, and
// maps each to its number of pairs. The validation split keeps such pairs together. Texts that are so frequent that they
// count as generic prompts are omitted, because the split may separate their pairs.
func (c *Corpus) SharedFirstTexts(ctx context.Context) (map[string]int, error) {
	pairs := c.examples.where(func(e entry) bool { return e.IsPair })

	return scan(ctx, pairs, "looking for related pairs", c.Len(), func(examples iter.Seq[schema.Example]) map[string]int {
		seen := map[xxh3.Uint128]bool{}
		counts := map[string]int{}
		for x := range examples {
			hash := xxh3.HashString128(x.Text)
			if seen[hash] {
				counts[strings.Clone(x.Text)] = max(counts[x.Text], 1) + 1
			}
			seen[hash] = true
		}

		maps.DeleteFunc(counts, func(_ string, n int) bool { return isGeneric(n, c.Len()) })
		return counts
	})
}

// splitKeys returns the split key of each example. Examples with the same key all go to the training set, or all to the
// validation set.
//
// An example whose SplitKey is set, for instance by split_by, keeps it. The other examples form a graph, in which two are
// connected if the hash function gives them the same value, or if they have a part in common, such as their prompt.
// Each connected component uses its smallest hash as the key, so the key does not depend on the order of the records.
func splitKeys(examples exampleSet, hash func(entry) contentHash) []string {
	type link struct {
		hash    contentHash
		example int
	}

	keys := make([]string, len(examples))
	var links []link
	for i, e := range examples {
		if e.SplitKey != "" {
			keys[i] = e.SplitKey
			continue
		}

		keys[i] = hash(e).String()
		for _, h := range e.links() {
			links = append(links, link{hash: h, example: i})
		}
	}

	// Sorting brings the members of each link together, in a fraction of the memory that a map would take.
	slices.SortFunc(links, func(a, b link) int { return cmp.Or(a.hash.compare(b.hash), a.example-b.example) })
	links = slices.Compact(links)

	sets := disjointSets{}
	for len(links) > 0 {
		n := 1
		for n < len(links) && links[n].hash == links[0].hash {
			n++
		}

		if !isGeneric(n, len(examples)) {
			for _, other := range links[1:n] {
				sets.join(keys[links[0].example], keys[other.example])
			}
		}
		links = links[n:]
	}

	for i, key := range keys {
		keys[i] = sets.smallest(key)
	}
	return keys
}

// upToLastSpeaker matches a dialogue in plain text, as in HH-RLHF, up to the start of its last answer.
var upToLastSpeaker = regexp.MustCompile(`(?is)^.*\b(?:assistant|answer|response):`)

// linksOf returns hashes of parts of an example, such as its prompt. If two examples share such a link, training on one
// could reveal the answer of the other, so they must not be separated by the validation split. input is inputOf(x).
func linksOf(x schema.Example, input contentHash) []contentHash {
	// Text pairs are linked by their first text, which is a prompt, a question or a premise.
	if x.Text2 != "" {
		return []contentHash{inputOf(schema.Example{Text: x.Text})}
	}

	// Plain texts have no prompt to link by. Classification examples are not linked either: equal texts with different
	// classes leak nothing, and keeping them together would upset the stratification.
	if x.Type == schema.TypeText || x.Label != "" {
		return nil
	}

	links := []contentHash{input}

	// A long conversation may extend a shorter one, and then contains its answer. Link them by their first prompt.
	firstAnswer := slices.IndexFunc(x.Messages, func(m chat.Message) bool { return m.Role == "assistant" })
	if firstAnswer > 0 && firstAnswer < len(x.Messages)-1 {
		links = append(links, inputOf(schema.Example{Messages: x.Messages[:firstAnswer+1]}))
	}

	// A question and its answer may be repeated under different system messages. Link them without that message.
	if firstAnswer > 1 && x.Messages[0].Role == "system" {
		links = append(links, contentOf(schema.Example{Messages: x.Messages[1 : firstAnswer+1]}))
	}

	if x.Rejected == nil {
		return links
	}

	// If a preference pair consists of two whole dialogues, x.Prompt is their common prefix, which may include the first
	// words of the answers. Link by the real prompt, which ends with the last "Assistant:".
	if turns := upToLastSpeaker.FindString(x.Prompt); turns != "" {
		links = append(links, inputOf(schema.Example{Prompt: turns}))
	}

	// Pairs from one ranking, such as A > B and B > C, share an answer. But if each prompt is the common prefix of its
	// pair's two texts, the prompts may differ, and fail to link the pairs. So also link by prompt and answer together.
	for _, answer := range x.Answers() {
		links = append(links, contentOf(schema.Example{Text: answer.Prompt + answer.Completion, Messages: answer.Messages}))
	}
	return links
}

// disjointSets is a union-find structure that maps a name to its parent. The root of a set is its smallest name.
type disjointSets map[string]string

// smallest returns the root of the set that contains name, with path compression.
func (d disjointSets) smallest(name string) string {
	parent, ok := d[name]
	if !ok {
		return name
	}

	d[name] = d.smallest(parent)
	return d[name]
}

func (d disjointSets) join(a, b string) {
	a = d.smallest(a)
	b = d.smallest(b)
	if a != b {
		d[max(a, b)] = min(a, b)
	}
}
