package data

import (
	"slices"

	"carillon/data/schema"
	"carillon/job/tasks"
)

// In multi-label classification, every label has a loss, whether or not it applies to the text. A row stores the ids of
// the labels that apply, in ascending order.
func init() {
	addEncoder(tasks.MultiLabel, encoder{
		types:    []string{schema.TypeMultiLabel},
		prepare:  prepareLabelLists,
		encode:   encodeLabelSet,
		count:    countClasses,
		warnings: pairWarnings,
		preview:  previewLabelSet,
		describe: describeLabelSets,
	})
}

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
	return description{
		lines:    []reportLine{r.labelsLine(r.Examples)},
		warnings: untrainedLabelWarnings(r),
	}
}
