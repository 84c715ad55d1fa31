package words

import (
	"maps"
	"math"
	"slices"

	"carillon/data/schema"
	"carillon/model/feature/linear"
)

// Features turns texts, or pairs of texts, into the rows of a linear model.
type Features struct {
	*vocabulary
	Pairs bool `json:"pairs,omitempty"`
}

// NewFeatures builds the TF-IDF vocabulary from the training inputs.
func NewFeatures(inputs []schema.Input) Features {
	var texts []string
	for _, in := range inputs {
		texts = append(texts, in.Text)
		if in.Text2 != "" {
			texts = append(texts, in.Text2)
		}
	}

	return Features{vocabulary: fitVocabulary(texts), Pairs: len(texts) > len(inputs)}
}

// width returns the length of a row.
func (f Features) width() int {
	if f.Pairs {
		return len(f.Words) + 1
	}
	return len(f.Words)
}

// Rows returns the TF-IDF vector of each text. For a pair of texts with the vectors a and b, the row is the
// elementwise |a - b|, followed by cos(a, b).
func (f Features) Rows(inputs []schema.Input) linear.Rows {
	all := sparse{width: f.width()}
	for _, in := range inputs {
		if f.Pairs {
			both := f.rows([]string{in.Text, in.Text2}).rows
			all.rows = append(all.rows, f.compare(both[0], both[1]))
		} else {
			all.rows = append(all.rows, f.rows([]string{in.Text + "\n" + in.Text2}).rows...)
		}
	}
	return all
}

// compare returns the row of a pair of texts: the elementwise |a - b|, followed by cos(a, b).
func (f Features) compare(a, b []entry) []entry {
	difference := map[int]float64{}
	for _, e := range a {
		difference[e.column] = e.value
	}

	cosine := 0.0
	for _, e := range b {
		inA := difference[e.column] // Each column occurs once in b, so the map still holds a's value.
		cosine += float64(inA * e.value)
		difference[e.column] = inA - e.value
	}

	var row []entry
	for _, column := range slices.Sorted(maps.Keys(difference)) {
		row = append(row, entry{column: column, value: math.Abs(difference[column])})
	}
	return append(row, entry{column: len(f.Words), value: cosine})
}
