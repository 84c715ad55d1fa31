package words

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"carillon/model/feature/linear"
)

// tokenPattern matches a word: two or more letters, digits or underscores, as in
// scikit-learn's TfidfVectorizer.
var tokenPattern = regexp.MustCompile(`[\pL\pN_]{2,}`)

// vocabulary holds the unigrams and bigrams of the training texts. The inverse document frequency of a term that
// occurs in df of n texts is ln((1+n)/(1+df)) + 1.
type vocabulary struct {
	Words []string  `json:"words"` // in alphabetical order
	IDF   []float64 `json:"idf"`
	index map[string]int
}

// fitVocabulary returns the vocabulary of texts.
func fitVocabulary(texts []string) *vocabulary {
	frequency := map[string]int{}
	for _, text := range texts {
		for w := range ngramCounts(text) {
			frequency[w]++
		}
	}

	v := &vocabulary{Words: slices.Sorted(maps.Keys(frequency))}
	for _, w := range v.Words {
		v.IDF = append(v.IDF, math.Log(float64(1+len(texts))/float64(1+frequency[w]))+1)
	}
	v.buildIndex()
	return v
}

// buildIndex maps each word to its column.
func (v *vocabulary) buildIndex() {
	v.index = map[string]int{}
	for i, w := range v.Words {
		v.index[w] = i
	}
}

// ngramCounts counts the unigrams and bigrams of a text.
func ngramCounts(text string) map[string]int {
	n := map[string]int{}
	last := ""
	for i, w := range tokenPattern.FindAllString(strings.ToLower(text), -1) {
		n[w]++
		if i > 0 {
			n[last+" "+w]++
		}
		last = w
	}
	return n
}

// entry is a non-zero value of a sparse row.
type entry struct {
	column int
	value  float64
}

// sparse holds a TF-IDF vector for each text: (1 + ln(count)) * IDF for each term, normalized to length 1.
type sparse struct {
	rows  [][]entry
	width int
}

var _ linear.Rows = sparse{}

// rows converts texts to rows. It ignores words that are not in the vocabulary.
func (v *vocabulary) rows(texts []string) sparse {
	s := sparse{width: len(v.IDF)}
	for _, text := range texts {
		var row []entry
		for w, n := range ngramCounts(text) {
			if at, ok := v.index[w]; ok {
				row = append(row, entry{column: at, value: (1 + math.Log(float64(n))) * v.IDF[at]})
			}
		}

		// The entries come from a map, in random order. Sort them, so that sums over the row always round the same way.
		slices.SortFunc(row, func(a, b entry) int { return cmp.Compare(a.column, b.column) })
		s.rows = append(s.rows, normalize(row))
	}
	return s
}

// normalize scales a row to length 1.
func normalize(row []entry) []entry {
	square := 0.0
	for _, e := range row {
		square += e.value * e.value
	}

	for i := range row {
		row[i].value /= math.Sqrt(square)
	}
	return row
}

func (s sparse) Len() int   { return len(s.rows) }
func (s sparse) Width() int { return s.width }

func (s sparse) Dot(i int, w []float64) (sum float64) {
	for _, e := range s.rows[i] {
		sum += e.value * w[e.column]
	}
	return sum
}

func (s sparse) Add(i int, x float64, w []float64) {
	for _, e := range s.rows[i] {
		w[e.column] += x * e.value
	}
}

// Index compares texts with documents by the cosine of their TF-IDF vectors. Only one goroutine may use it at a time.
type Index struct {
	vocabulary *vocabulary
	documents  sparse
	dense      []float64 // buffer for the query as a dense vector; all zeros between calls
}

// NewIndex indexes the documents, and builds the TF-IDF vocabulary from them.
func NewIndex(documents []string) Index {
	v := fitVocabulary(documents)
	return Index{vocabulary: v, documents: v.rows(documents), dense: make([]float64, len(v.IDF))}
}

// Cosines returns the cosine similarity of a text to the documents with the given indexes.
func (x Index) Cosines(text string, documents []int) (cosines []float64) {
	query := x.vocabulary.rows([]string{text}).rows[0]
	for _, e := range query {
		x.dense[e.column] = e.value
	}

	for _, i := range documents {
		cosines = append(cosines, x.documents.Dot(i, x.dense))
	}

	// Restore the buffer to zeros.
	for _, e := range query {
		x.dense[e.column] = 0
	}
	return cosines
}
