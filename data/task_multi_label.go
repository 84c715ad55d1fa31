package data

import (
	"slices"

	"carillon/internal/data/schema"
	"carillon/job/tasks"
)

// Each label of the job has a loss, whether the text has it or not. A row stores the ascending ids of those that it has.
var _ = addEncoder(tasks.MultiLabel, encoder{
	types:    []string{schema.TypeMultiLabel},
	prepare:  prepareLabelLists,
	encode:   encodeLabelSet,
	count:    countClasses,
	warnings: pairWarnings,
	preview:  previewLabelSet,
	describe: describeLabelSets,
})

func encodeLabelSet(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	ids, err := t.classIDs(x.From, x.Labels...)
	if err != nil {
		return tokenizedExample{}, err
	}
	slices.Sort(ids)
	return t.tokenizeLabeled(x, ids)
}

func previewLabelSet(t *Tokenized, _ int, p *PreviewRow) {
	for _, class := range p.Labels {
		p.Names = append(p.Names, t.settings.Labels[class])
	}
}

func describeLabelSets(r Report) description {
	return description{lines: [][2]string{r.labelsLine(r.Examples)}, warnings: untrainedLabelWarnings(r)}
}
