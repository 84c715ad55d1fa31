package data

import (
	"maps"
	"regexp"
	"slices"

	"carillon/data/chat"
	"carillon/internal/data/schema"
)

// A prompt is generic if more than a tenth of the examples have it, and more than this many. Such a prompt, as "Write a poem."
// or a greeting, names the task rather than a question. If its examples stayed together, they could fill the validation set.
const genericPromptExamples = 20

func isGeneric(withPrompt, all int) bool { return withPrompt > max(genericPromptExamples, all/10) }

// SharedFirstTexts returns the first texts that several pairs share, each with its number of pairs. Such pairs stay on
// one side of a split. Generic texts are omitted.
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

// splitKeys returns the split key of each example. Examples with the same key stay on one side of every split.
//
// An example that already has a split key keeps it. The others share a key if they have the same hash, or a common link
// (see linksOf), directly or through other examples. Their key is the smallest of their hashes, so it does not depend on
// the order of the records.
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
			if members := linked[link]; len(members) == 0 || members[len(members)-1] != i {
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

// linksOf returns the hashes of those parts of an example through which it could leak the answer of another example.
func linksOf(x schema.Example) []contentHash {
	// The first text of a pair is a prompt, a question or a premise.
	if x.Text2 != "" {
		return []contentHash{inputOf(schema.Example{Text: x.Text})}
	}

	// A plain text has no prompt. Equal texts with different classes leak nothing, and linking them would upset the
	// stratification.
	if x.Type == schema.TypeText || x.Label != "" {
		return nil
	}

	links := []contentHash{inputOf(x)}

	// A conversation may continue another one, and then contains its answer.
	first := slices.IndexFunc(x.Messages, func(m chat.Message) bool { return m.Role == "assistant" })
	if first > 0 && first < len(x.Messages)-1 {
		links = append(links, inputOf(schema.Example{Messages: x.Messages[:first+1]}))
	}

	// A question and its answer may be repeated under several system messages.
	if first > 1 && x.Messages[0].Role == "system" {
		links = append(links, contentOf(schema.Example{Messages: x.Messages[1 : first+1]}))
	}

	// The prompt of two whole dialogues is their common prefix, which may extend into the answers. Cut it off after the
	// last speaker's name.
	if x.Rejected != nil {
		if turns := upToLastSpeaker.FindString(x.Prompt); turns != "" {
			links = append(links, inputOf(schema.Example{Prompt: turns}))
		}
	}

	// Pairs from one ranking share answers. Their prompts differ if each is only the common start of two whole texts.
	if x.Rejected != nil {
		for _, answer := range x.Answers() {
			links = append(links, contentOf(schema.Example{Text: answer.Prompt + answer.Completion, Messages: answer.Messages}))
		}
	}
	return links
}

// disjointSets is a union-find structure. It maps a name to a smaller one in the same set, if there is one.
type disjointSets map[string]string

// smallest returns the smallest name in the set of a name, and shortens the path to it.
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
