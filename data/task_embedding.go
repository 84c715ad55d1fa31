package data

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// An embedding model learns to find each anchor's positives among all documents of a training step.
func init() {
	addEncoder(tasks.Embedding, encoder{
		types:    []string{schema.TypeRetrieval, schema.TypeClassification},
		prepare:  prepareAnchors,
		check:    checkNegatives,
		encode:   encodeAnchor,
		count:    countDocuments,
		warnings: promptWarnings,
		preview:  previewDocuments,
		describe: describeDocuments,
	})
}

func prepareAnchors(_ context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	removed, _ := c.examples.dropUnlabeled(nil)
	c.report.Unlabeled += removed

	hasFirstLabel := func(x entry) bool { return x.Label != "" && x.Label == c.examples[0].Label }
	if c.examples.all(hasFirstLabel) {
		return fmt.Errorf("every example has the label %q: expected two classes or more%s", c.examples[0].Label, c.selectionHint())
	}

	c.examples.pairByClass()
	c.replayed.pairByClass()
	if err := CheckRankingBaseline(settings.Baseline); err != nil {
		return err
	}
	return prepareScores(c, settings, facts, 0)
}

// pairByClass turns classification examples into pairs for contrastive training. Each text gets a positive: a different text
// of the same class, on the same side of the validation split. The candidates are sorted by hash into a ring, and each gets
// its successor. Every text is thus a positive once, and neither a seed nor the order of the file matters.
func (s exampleSet) pairByClass() {
	type ring struct {
		label      string
		validation bool
	}

	rings := map[ring]map[string][]int{} // for each ring, the indexes of the examples by content hash
	for i, x := range s {
		if x.Type != schema.TypeClassification {
			continue
		}

		key := ring{label: x.Label, validation: x.Validation}
		hash := x.content().String()
		if rings[key] == nil {
			rings[key] = map[string][]int{}
		}
		rings[key][hash] = append(rings[key][hash], i)
	}

	for _, byHash := range rings {
		hashes := slices.Sorted(maps.Keys(byHash))
		if len(hashes) < 2 {
			continue
		}

		for k, hash := range hashes {
			nextHash := hashes[(k+1)%len(hashes)]
			next := s[byHash[nextHash][0]]
			next.positive = nil

			for _, i := range byHash[hash] {
				s[i].positive = &next
			}
		}
	}
}

func checkNegatives(t *exampleTokenizer, _ map[string]bool) error {
	if t.settings.batchSize == 1 {
		return errors.New("the batch size is 1, so a step has no in-batch negatives; expected a batch_size of 2 or more")
	}
	return nil
}

// encodeAnchor returns a group with one row for the example's text, followed by one row per document.
func encodeAnchor(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	documents, targets := x.Documents(t.settings.Input.Unit)
	if len(documents) == 0 {
		return unusableBecause(fmt.Sprintf("no other text on its side of the validation split has the class %q", x.Label)), nil
	}

	prompts := t.settings.Input.Prompts
	forQuery, forDocument := x.Prompts(prompts)
	inputs := []schema.Input{{Text: prompts.Apply(forQuery, x.Text)}}
	for _, text := range documents {
		inputs = append(inputs, schema.Input{Text: prompts.Apply(forDocument, text)})
	}

	targets = slices.Insert(targets, 0, 0) // The anchor's row has no score.
	return t.tokenizeDocuments(x, inputs, targets)
}

// promptWarnings warns if the recipe sets query or document prompts, but the data has no retrieval records to use them.
func promptWarnings(_ context.Context, t *exampleTokenizer, examples exampleSet) ([]string, error) {
	prompts := t.settings.CustomPrompts()
	onlyForRetrieval := prompts.Default == "" && prompts.Query+prompts.Document != ""
	if !onlyForRetrieval || examples.hasType(schema.TypeRetrieval) {
		return nil, nil
	}

	const warning = "the records have no queries or documents, so they are trained without prompts; set default_prompt_name to use one"
	return []string{warning}, nil
}
