package words

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
)

// The formula of scikit-learn's TfidfVectorizer(ngram_range=(1, 2), sublinear_tf=True) by
// hand: the weight is ln(3/2)+1 for a word in one of the two texts and 1 for a word in
// both, times 1+ln 2 if it occurs twice.
func TestTFIDF(t *testing.T) {
	texts := []string{"The cat sat. The!", "the dog sat a"}
	v := fitVocabulary(texts) // cat, cat sat, dog, dog sat, sat, sat the, the, the cat, the dog
	if len(v.Words) != 9 || v.index["cat"] != 0 || v.index["the dog"] != 8 {
		t.Fatalf("words %v, want nine from cat to the dog", v.index)
	}

	rare := math.Log(1.5) + 1
	twice := math.Log(2) + 1
	length := math.Sqrt(4*rare*rare + 1 + twice*twice) // cat, cat sat, sat the, the cat; sat; the
	got := v.rows(texts[:1]).rows[0]
	want := []entry{{0, rare / length}, {1, rare / length}, {4, 1 / length}, {5, rare / length}, {6, twice / length}, {7, rare / length}}
	if len(got) != len(want) {
		t.Fatalf("%v, want %v", got, want)
	}
	for i := range want {
		if got[i].column != want[i].column || math.Abs(got[i].value-want[i].value) > 1e-12 {
			t.Errorf("value %d is %v, want %v", i, got[i], want[i])
		}
	}
}

func TestBagOfWordsSeparatesClasses(t *testing.T) {
	texts := []string{
		"a fine film", "fine and good", "good fine work", "good film", "a poor film", "poor and bad", "bad poor work", "bad film",
	}
	examples := []schema.Example{{Text: "unseen", Label: "fine", Validation: true}}
	for i, text := range texts {
		examples = append(examples, schema.Example{Text: text, Label: []string{"fine", "poor"}[i/4]})
	}

	inputs := schema.Texts("fine work", "a poor thing")
	dir := t.TempDir()
	for _, names := range [][]string{{"poor", "fine"}, {"poor", "fine", "none"}} {
		c, err := Fit(examples, names, 1)
		if err != nil {
			t.Fatal(err)
		}

		want := c.Scores(inputs)
		if floats.MaxIdx(want[0]) != 1 || floats.MaxIdx(want[1]) != 0 || slices.Contains(c.Words, "unseen") {
			t.Errorf("scores %v from the words %q; want fine and poor, and no word that is held out", want, c.Words)
		}

		if err := c.Save(dir); err != nil {
			t.Fatal(err)
		}
		if c, err = Open(dir); err != nil {
			t.Fatal(err)
		}
		if got := c.Scores(inputs); !reflect.DeepEqual(got, want) {
			t.Errorf("the scores are %v after saving, want %v", got, want)
		}
	}
}

// Whatever is in the file, the result is an error or a classifier that can be used.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"format": 1, "labels": ["a", "b"], "words": ["x"], "idf": [1], "weights": [[1, 0]]}`))
	f.Add([]byte(`{"format": 1, "labels": ["a", "b", "c"], "words": [], "idf": [], "weights": [[0], [0], [1]]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if c, err := parse(text); err == nil {
			c.Scores(schema.Texts("x y"))
		}
	})
}
