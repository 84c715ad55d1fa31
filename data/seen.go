package data

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job/recipe"
)

// This file defines when a model "was trained on" an example that it is scored on. A training example leaks a scored one if
//   - both are equal, or are read from equal records;
//   - both have the same input, unless that is a generic prompt, which has many answers;
//   - the scored one's questions and answers are those with which the training example begins, in any format. If they are
//     boilerplate, the two must not have different system messages;
//   - they are plain texts, and over a quarter of the scored one's lines are in the training data.

// maxHolders is the number of training examples above which something that they share is boilerplate, such as a copyright notice.
const maxHolders = 2

// A plain text may have been cut into chunks at other places for training, so it also counts if enough of its lines were trained on.
// The share is a judgment: it is above that of a quoted sentence, and below that of a chunk that is shifted by half.
const maxTrainedShare = 0.25

// overlap says which training examples leak which scored ones.
type overlap struct {
	Trained []bool // for each scored example, whether a training example leaks it
	Leaks   []int  // the indexes of the training examples that leak any, in ascending order
}

// Trained reports for each example whether the job trains on it, also as replayed data or in another format.
func (c *Corpus) Trained(ctx context.Context, examples []schema.Example) ([]bool, error) {
	trained, err := c.withTrainedReplay(ctx)
	if err != nil {
		return nil, err
	}

	found, err := trained.overlapWith(ctx, examples)
	return found.Trained, err
}

// withTrainedReplay returns all examples, and then the replayed ones that the job trains on. Do not change the result.
func (c *Corpus) withTrainedReplay(ctx context.Context) (exampleSet, error) {
	if c.replayed == nil {
		return c.examples, nil
	}

	replayed := slices.Clone(c.replayed)
	if _, err := c.dropLeaks(ctx, &replayed); err != nil {
		return nil, err
	}
	return slices.Concat(c.examples, replayed), nil
}

// TrainedValidation is Trained for the examples that Validation returns.
func (c *Corpus) TrainedValidation() []bool { return slices.Clone(c.trainedValidation) }

// checkOverlap finds the training examples that leak a validation example, and removes them if drop is set.
func (c *Corpus) checkOverlap(ctx context.Context, drop bool) error {
	validation, err := c.Validation(ctx)
	if err != nil {
		return err
	}

	// Within one dataset, equal records have equal inputs, which are much cheaper to compare.
	if len(c.examples.origins()) == 1 {
		for i := range validation {
			validation[i].Record.Fields = nil
		}
	}

	holders, err := c.examples.holdersOf(ctx, validation)
	if err != nil {
		return err
	}

	found := c.examples.judgeOverlap(validation, holders, 0)
	c.report.Overlap = len(found.Leaks)
	c.report.OverlapDropped = drop

	// A line that seemed to be boilerplate may become a leak once other examples with it are removed.
	removed := map[int]bool{}
	for drop && found.Leaks != nil {
		for _, i := range found.Leaks {
			removed[i] = true
		}
		for h, examples := range holders {
			holders[h] = slices.DeleteFunc(examples, func(i int) bool { return removed[i] })
		}

		found = c.examples.judgeOverlap(validation, holders, len(removed))
		c.report.Overlap += len(found.Leaks)
	}

	c.examples.dropAt(slices.Sorted(maps.Keys(removed)))
	c.trainedValidation = found.Trained
	c.report.TrainedValidation = CountMarked(found.Trained)
	return nil
}

// CheckOverlap returns an error if the default of remove_overlap has removed nearly all training examples. The validation set is then
// little else than a copy of them, and neither keeping nor removing them is likely to be what the user wants.
func (c *Corpus) CheckOverlap(r recipe.Recipe) error {
	const maxRemovedShare = 0.75

	removed := c.report.Overlap
	all := removed + c.Len() - c.examples.countValidation()
	if r.Has("remove_overlap") || !c.report.OverlapDropped || float64(removed) <= maxRemovedShare*float64(all) {
		return nil
	}
	return fmt.Errorf("%d of the %d training examples are also in the validation set: validate on other records, or set "+
		"remove_overlap to true to train without them, or to false to train on them and get optimistic scores", removed, all)
}

// CountMarked returns the number of examples that a result of Corpus.Trained marks.
func CountMarked(trained []bool) (n int) {
	for _, isTrained := range trained {
		if isTrained {
			n++
		}
	}
	return n
}

// overlapWith compares the set's training examples with the scored ones.
func (s exampleSet) overlapWith(ctx context.Context, scored []schema.Example) (overlap, error) {
	holders, err := s.holdersOf(ctx, scored)
	if err != nil {
		return overlap{}, err
	}
	return s.judgeOverlap(scored, holders, 0), nil
}

// holdersOf returns the indexes of the set's training examples that have each form or line of the scored ones.
func (s exampleSet) holdersOf(ctx context.Context, scored []schema.Example) (map[contentHash][]int, error) {
	if len(scored) == 0 {
		return nil, nil
	}

	asked := map[contentHash]bool{}
	for _, x := range scored {
		for _, h := range slices.Concat(askedForms(x), linesOf(x)) {
			asked[h] = true
		}
	}

	// Only the kinds of hashes that some scored example has are computed for the training data.
	var kinds []func(schema.Example) []contentHash
	for _, kind := range []func(schema.Example) []contentHash{recordForm, dialogueForms, linesOf} {
		if slices.ContainsFunc(scored, func(x schema.Example) bool { return kind(x) != nil }) {
			kinds = append(kinds, kind)
		}
	}

	return s.findInTraining(ctx, asked, kinds)
}

// judgeOverlap decides which holders leak a scored example. removed is the number of the set's examples that holders has lost.
func (s exampleSet) judgeOverlap(scored []schema.Example, holders map[contentHash][]int, removed int) overlap {
	if len(scored) == 0 {
		return overlap{}
	}

	generic := s.genericForms(scored, holders, removed)
	found := overlap{Trained: make([]bool, len(scored))}
	leaked := map[contentHash]bool{}
	for i, x := range scored {
		for _, h := range leakedParts(x, holders, generic) {
			found.Trained[i] = true
			leaked[h] = true
		}
	}

	for h := range leaked {
		found.Leaks = append(found.Leaks, holders[h]...)
	}
	slices.Sort(found.Leaks)
	found.Leaks = slices.Compact(found.Leaks)
	return found
}

// genericForms marks the forms of scored examples that so many different examples have that they identify none.
func (s exampleSet) genericForms(scored []schema.Example, holders map[contentHash][]int, removed int) map[contentHash]bool {
	generic := map[contentHash]bool{}
	withInput := map[contentHash]int{}

	for _, x := range scored {
		withInput[inputOf(x)]++

		// If the system messages have the documents, many examples ask the same question, and some have the same answer.
		whole, _, ok := wholeDialogue(x)
		if _, isKnown := generic[whole]; ok && !isKnown {
			inputs := map[contentHash]bool{}
			for _, i := range holders[whole] {
				inputs[s[i].input()] = true
			}
			generic[whole] = len(inputs) > maxHolders
		}
	}

	// The split spreads a generic prompt's examples over both sides, by the same rule.
	all := len(s) - removed - s.countValidation() + len(scored)
	for input, n := range withInput {
		generic[input] = isGeneric(n+len(holders[input]), all)
	}
	return generic
}

// leakedParts returns the forms and lines by which x counts as trained on. holders has the training examples of each, and
// generic marks the forms that leak nothing.
func leakedParts(x schema.Example, holders map[contentHash][]int, generic map[contentHash]bool) []contentHash {
	isBoilerplate := func(h contentHash) bool { return len(holders[h]) > maxHolders }
	isNew := func(h contentHash) bool { return len(holders[h]) == 0 }

	parts := slices.DeleteFunc(askedForms(x), func(h contentHash) bool { return isNew(h) || generic[h] })
	lines := slices.DeleteFunc(linesOf(x), isBoilerplate)
	trainedLines := slices.DeleteFunc(slices.Clone(lines), isNew)
	if float64(len(trainedLines)) > maxTrainedShare*float64(len(lines)) {
		parts = append(parts, trainedLines...)
	}
	return parts
}

// findInTraining returns the indexes of the training examples that have each of the asked hashes, as their content, their input or
// one of the given kinds.
func (s exampleSet) findInTraining(
	ctx context.Context, asked map[contentHash]bool, kinds []func(schema.Example) []contentHash,
) (map[contentHash][]int, error) {
	const what = "looking for examples that are trained on"

	findAsked := func(i int) ([]contentHash, error) {
		if s[i].Validation {
			return nil, nil
		}

		hashes := []contentHash{s[i].content(), s[i].input()}
		if kinds != nil {
			x, err := s[i].load()
			if err != nil {
				return nil, err
			}
			for _, kind := range kinds {
				hashes = append(hashes, kind(x)...)
			}
		}
		return slices.DeleteFunc(hashes, func(h contentHash) bool { return !asked[h] }), nil
	}

	sorted := slices.SortedFunc(maps.Keys(asked), contentHash.compare)
	return cached(s, what, sorted, func() (map[contentHash][]int, error) {
		holders := map[contentHash][]int{}
		err := inParallel(ctx, len(s), findAsked, func(i int, found []contentHash) error {
			s.showProgress(what, i)
			for _, h := range found {
				holders[h] = append(holders[h], i)
			}
			return nil
		})
		return holders, err
	})
}

// askedForms returns the hashes under which a scored example is looked up.
func askedForms(x schema.Example) []contentHash {
	forms := append(recordForm(x), contentOf(x), inputOf(x))

	if whole, system, ok := wholeDialogue(x); ok {
		forms = append(forms, whole, withSystem(whole, system), withSystem(whole, ""))
	}

	// A score such as a similarity is symmetric, so training on the pair (b, a) reveals that of (a, b).
	if x.Type == schema.TypeRegression && x.Text2 != "" {
		forms = append(forms, inputOf(schema.Example{Text: x.Text2, Text2: x.Text}))
	}
	return forms
}

// wholeDialogue returns the hash of all of an example's questions and answers, and its system message. A greeting or a few-shot example
// that two conversations begin with does not make them the same, so only the whole is looked up.
func wholeDialogue(x schema.Example) (whole contentHash, system string, ok bool) {
	system, dialogues := dialoguesOf(x)
	last := len(x.Messages) - 1
	if dialogues == nil || (last >= 0 && !isAnswer(x.Messages[last])) {
		return whole, "", false
	}
	return dialogues[len(dialogues)-1], system, true
}

// recordForm returns the hash of the record that an example was read from, if it has one. A chunk of a text has none of its own.
func recordForm(x schema.Example) []contentHash {
	if x.Record.Fields == nil || x.Type == schema.TypeText {
		return nil
	}

	h := sha256.New()
	fmt.Fprint(h, x.Record.Fields) // A map is printed in the order of its keys.
	return []contentHash{contentHash(h.Sum(nil))}
}

// dialogueForms returns the hashes of a training example's dialogues: each alone, and together with its system message, if any.
func dialogueForms(x schema.Example) (forms []contentHash) {
	system, dialogues := dialoguesOf(x)
	for _, dialogue := range dialogues {
		forms = append(forms, dialogue, withSystem(dialogue, system))
	}
	return forms
}

func withSystem(dialogue contentHash, system string) contentHash {
	sum := sha256.Sum256(append(dialogue[:], system...))
	return contentHash(sum[:])
}

// dialoguesOf returns an example's system message, and a hash for each answer with a loss. The hash covers the questions and answers
// up to there, without a prompt format.
func dialoguesOf(x schema.Example) (system string, dialogues []contentHash) {
	h := sha256.New()

	if x.Messages == nil {
		if _, _, answer, ok := x.Question(); ok {
			hashTexts(h, normalized(x.Given()), normalized(answer))
			dialogues = append(dialogues, contentHash(h.Sum(nil)))
		}
		return "", dialogues
	}

	for i, m := range x.Messages {
		if m.Role == "system" {
			system += normalized(m.Text())
			continue
		}

		hashTexts(h, normalized(m.Text()))
		if i > 0 && isAnswer(m) {
			dialogues = append(dialogues, contentHash(h.Sum(nil)))
		}
	}
	return system, dialogues
}

func isAnswer(m chat.Message) bool { return m.Role == "assistant" && m.HasLoss() }

// linesOf returns hashes of the long lines of a plain text, whose chunks may begin elsewhere in another file.
func linesOf(x schema.Example) (lines []contentHash) {
	const minBytes = 40

	if x.Type != schema.TypeText {
		return nil
	}
	for line := range strings.Lines(x.Text) {
		if len(line) >= minBytes {
			lines = append(lines, inputOf(schema.Example{Text: line}))
		}
	}
	return lines
}
