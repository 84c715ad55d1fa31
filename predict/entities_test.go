package predict

import (
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job/tasks"
)

// A model that predicts the tags of its training finds the dataset's entities in the plain text.
func TestTrainedTagsGiveTheEntitiesOfAText(t *testing.T) {
	const text = "Pay $4,310.50 to A.B. River Bank-NY."
	words := strings.Fields("Pay $4,310.50 to A.B. River Bank-NY .")

	for _, tt := range []struct{ tags, otherLabels string }{
		{"O B-SUM O B-ORG I-ORG I-ORG O", "I-SUM"},
		{"O B-SUM O B-ORG I-ORG I-ORG O", ""},
		{"O S-SUM O B-ORG M-ORG E-ORG O", "M-SUM"},
		{"O U-SUM O B-ORG I-ORG L-ORG O", "I-SUM"},
		{"O SUM O ORG ORG ORG O", ""},
	} {
		x := schema.Example{Words: words, Labels: strings.Fields(tt.tags)}
		labels := slices.Compact(slices.Sorted(strings.FieldsSeq(tt.tags + " " + tt.otherLabels)))

		var logits []float64
		for _, tag := range x.PreTokenTags(schema.ContinuedTags(labels)) {
			row := make([]float64, len(labels))
			row[slices.Index(labels, tag)] = 1
			logits = append(logits, row...)
		}

		var found []string
		for _, e := range Decode(tasks.TokenCls, schema.Input{Text: text}, logits, labels).Entities {
			found = append(found, e.Type, e.Text)
		}
		if want := []string{"SUM", "$4,310.50", "ORG", "A.B. River Bank-NY"}; !slices.Equal(found, want) {
			t.Errorf("%s: the entities are %q", tt.tags, found)
		}

		if got := Decode(tasks.TokenCls, schema.Input{Text: text, Words: words}, logits, labels).Labels; !slices.Equal(got, x.Labels) {
			t.Errorf("%s: the words have the tags %q", tt.tags, got)
		}
	}
}
