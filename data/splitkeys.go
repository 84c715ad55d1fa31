package data

import (
	"maps"
	"regexp"
	"slices"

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
func (c *Corpus) SharedFirstTexts() map[string]int {
	counts := map[string]int{}
	for _, x := range c.examples {
		if x.Text2 != "" {
			counts[x.Text]++
		}
	}

	maps.DeleteFunc(counts, func(_ string, n int) bool { return n == 1 || isGeneric(n, c.Len()) })
	return counts
}

// splitKeys returns the split key of each example. Examples with the same key all go to the training set, or all to the
// validation set.
//
// An example whose SplitKey is set, for instance by split_by, keeps it. The other examples form a graph, in which two are
// connected if the hash function gives them the same value, or if they have a part in common, such as their prompt.
// Each connected component uses its smallest hash as the key, so the key does not depend on the order of the records.
func splitKeys(examples []schema.Example, hash func(schema.Example) contentHash) []string {
	keys := make([]string, len(examples))
	linked := map[contentHash][]int{}

	for i, x := range examples {
		if x.SplitKey != "" {
			keys[i] = x.SplitKey
			continue
		}

		keys[i] = hash(x).String()
		for _, link := range linksOf(x) {
			members := linked[link]
			isListed := len(members) > 0 && members[len(members)-1] == i
			if !isListed {
				linked[link] = append(members, i)
			}
		}
	}

	sets := disjointSets{}
	for _, members := range linked {
		if isGeneric(len(members), len(examples)) {
			continue
		}

		for _, i := range members[1:] {
			sets.join(keys[members[0]], keys[i])
		}
	}

	for i, key := range keys {
		keys[i] = sets.smallest(key)
	}
	return keys
}

// upToLastSpeaker matches a dialogue in plain text, as in HH-RLHF, up to the start of its last answer.
var upToLastSpeaker = regexp.MustCompile(`(?is)^.*\b(?:assistant|answer|response):`)

// linksOf returns hashes of parts of an example, such as its prompt. If two examples share such a link, training on one
// could reveal the answer of the other, so they must not be separated by the validation split.
func linksOf(x schema.Example) []contentHash {
	// Text pairs are linked by their first text, which is a prompt, a question or a premise.
	if x.Text2 != "" {
		return []contentHash{inputOf(schema.Example{Text: x.Text})}
	}

	// Plain texts have no prompt to link by. Classification examples are not linked either: equal texts with different
	// classes leak nothing, and keeping them together would upset the stratification.
	if x.Type == schema.TypeText || x.Label != "" {
		return nil
	}

	links := []contentHash{inputOf(x)}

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
