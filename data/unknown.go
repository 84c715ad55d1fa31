package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/shard"
)

// unknownTokens counts the UNK tokens in the data. A tokenizer emits them for text that it cannot encode.
type unknownTokens struct {
	tok     *tokenizer.Tokenizer
	id      int32
	task    tasks.Task
	enabled bool

	examples   int    // examples seen
	tokens     int    // input tokens seen
	inInputs   int    // unknown tokens in the inputs
	unreadable int    // examples whose input is at least half unknown
	targets    int    // examples with an unknown token in the target
	characters []rune // the first unknown characters
	tried      map[rune]bool
}

const (
	// unknownFraction is the fraction of unknown tokens, or of unreadable examples, above which the inputs get a warning.
	unknownFraction = 0.02
	// shownCharacters is the maximum number of unknown characters that a warning shows.
	shownCharacters = 8
)

// newUnknownTokens returns a counter. The counter is disabled if the tokenizer has no unknown token.
func (t *exampleTokenizer) newUnknownTokens() *unknownTokens {
	id, ok := t.tok.UNK()

	// GPT-2 declares its EOS token as the unknown token, although it can encode any text. Do not count that token.
	enabled := ok && id != t.eos
	return &unknownTokens{tok: t.tok, id: id, task: t.settings.TaskType, enabled: enabled, tried: map[rune]bool{}}
}

// add counts the unknown tokens in an example.
func (u *unknownTokens) add(x schema.Example, tokenized tokenizedExample) {
	isUsed := tokenized.outcome == kept || tokenized.outcome == truncated
	if !u.enabled || !isUsed {
		return
	}

	var rows []shard.Example
	for _, example := range tokenized.rows {
		rows = append(rows, example.Rows(u.task)...)
	}

	var tokens, inInput, inTarget int
	for _, row := range rows {
		n, unknown := u.count(row.Tokens)
		tokens += n
		inInput += unknown

		if u.task.Generates() {
			target := row.Labels
			if tokenized.plainText {
				target = row.Tokens // A plain text is its own target.
			}
			_, unknownInTarget := u.count(target)
			inTarget += unknownInTarget
		}
	}

	u.examples++
	u.tokens += tokens
	if inInput+inTarget == 0 {
		return
	}

	text := allText(x)
	u.collectCharacters(text)

	// Some datasets, such as WikiText, contain a literal "<unk>", which is not the tokenizer's fault.
	if strings.Contains(text, u.tok.Token(u.id)) {
		return
	}

	u.inInputs += inInput
	if inTarget > 0 {
		u.targets++
	}
	if inInput > 0 && 2*inInput >= tokens {
		u.unreadable++
	}
}

// count returns the number of tokens, excluding special tokens other than UNK, and how many of them are UNK.
func (u *unknownTokens) count(ids []int32) (tokens, unknown int) {
	for _, id := range ids {
		if id == u.id {
			unknown++
		} else if !u.tok.IsSpecial(id) {
			tokens++
		}
	}
	return tokens + unknown, unknown
}

// allText concatenates the texts, documents and messages of an example.
func allText(x schema.Example) string {
	texts := slices.Concat([]string{x.Completion, x.Prompt, x.Text, x.Text2}, x.Positives, x.Negatives)
	for _, m := range x.Messages {
		texts = append(texts, m.Content)
	}
	if x.Rejected != nil {
		texts = append(texts, x.Rejected.Content)
	}

	return strings.Join(texts, "")
}

// collectCharacters records the first few characters that the tokenizer cannot encode, as examples for the warning.
func (u *unknownTokens) collectCharacters(text string) {
	for _, c := range text {
		if len(u.characters) < shownCharacters && !u.tried[c] && slices.Contains(u.tok.Encode(string(c), nil), u.id) {
			u.characters = append(u.characters, c)
		}
		u.tried[c] = true
	}
}

// warnings warns if any target contains an unknown token, or if their share of the inputs exceeds unknownFraction.
func (u *unknownTokens) warnings() (all []string) {
	if !u.enabled {
		return nil
	}

	advice := "use a base model whose tokenizer covers this text"
	if len(u.characters) > 0 {
		advice = fmt.Sprintf("the tokenizer lacks characters such as %q: replace them, or use another base model", string(u.characters))
	}

	name := u.tok.Token(u.id)
	if u.targets > 0 {
		all = append(all,
			fmt.Sprintf("%d of %d targets have the unknown token %s, which the model would learn to generate; %s",
				u.targets, u.examples, name, advice))
	}

	manyTokens := float64(u.inInputs) > unknownFraction*float64(u.tokens)
	manyExamples := float64(u.unreadable) > unknownFraction*float64(u.examples)
	if manyTokens || manyExamples {
		all = append(all,
			fmt.Sprintf("%s of the input is the unknown token %s, and in %s half or more; %s",
				percent(u.inInputs, u.tokens), name, plural(u.unreadable, "example"), advice))
	}
	return all
}
