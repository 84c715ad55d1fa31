package words

import (
	"fmt"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/model/feature/linear"
)

// With a few texts of many classes, a fold's frequent classes are rare in the other folds.
func TestAQuickFitLearnsManyClassesFromFewTexts(t *testing.T) {
	const classes, shots = 30, 6

	var inputs []schema.Input
	var labels []int
	for i := range classes * shots {
		inputs = append(inputs, schema.Input{Text: fmt.Sprintf("my card%d has topic%d", i, i%classes)})
		labels = append(labels, i%classes)
	}
	rows := NewFeatures(inputs).Rows(inputs)

	for seed := range uint64(5) {
		m, c, _, err := linear.Choose(rows, labels, classes, nil, linear.Search{Seed: seed, Quick: true})
		if err != nil {
			t.Fatal(err)
		}

		for i, label := range labels {
			if got := floats.MaxIdx(m.Scores(rows, i)); got != label || c < 10 {
				t.Fatalf("seed %d, C %g: text %d has the class %d, want %d with a weak penalty", seed, c, i, got, label)
			}
		}
	}
}
