package metrics

import (
	"encoding/json"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// read reads values that scikit-learn, sacreBLEU and rouge-score have computed.
func read(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}

	if err := json.Unmarshal(text, into); err != nil {
		t.Fatal(err)
	}
}

func near(t *testing.T, what string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) <= 1e-9*max(1, math.Abs(want))) {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

// orZero returns 0 for an undefined metric, as scikit-learn does.
func orZero(x float64) float64 {
	if math.IsNaN(x) {
		return 0
	}
	return x
}

func TestClassesAreThoseOfScikitLearn(t *testing.T) {
	var file struct {
		Cases []struct {
			Labels    []int
			Truth     []int `json:"y_true"`
			Predicted []int `json:"y_pred"`
			Accuracy  float64
			Matthews  float64
			Confusion Confusion
			Macro     struct{ F1 float64 }
			Classes   []Score `json:"per_class"`
		}
	}
	read(t, "classification.json", &file)

	for i, c := range file.Cases {
		confusion := NewConfusion(len(c.Labels), c.Truth, c.Predicted)
		got := TallyClasses(len(c.Labels), c.Truth, c.Predicted)
		if !slices.Equal(got, confusion.Tallies()) {
			t.Errorf("case %d: the tallies are %v, and those of the matrix %v", i, got, confusion.Tallies())
		}

		near(t, "accuracy", got.Accuracy(), c.Accuracy)
		near(t, "Matthews' coefficient", orZero(got.Matthews()), c.Matthews)

		used := slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.Truth, c.Predicted))))
		// The file counts the F1 of an unused label as 0.
		near(t, "macro F1", got.MacroF1(), c.Macro.F1*float64(len(c.Labels))/float64(len(used)))

		for k, want := range c.Classes {
			score := got[k].Score()
			distance := math.Abs(orZero(score.Precision)-want.Precision) +
				math.Abs(orZero(score.Recall)-want.Recall) +
				math.Abs(orZero(score.F1)-want.F1)
			if score.Support != want.Support || distance > 1e-12 {
				t.Errorf("case %d, class %d: %+v, want %+v", i, k, score, want)
			}
			for answer, n := range confusion[k] {
				if n != c.Confusion[k][answer] {
					t.Errorf("case %d: confusion %v, want %v", i, confusion, c.Confusion)
				}
			}
		}
	}

	if len(file.Cases) < 10 {
		t.Errorf("%d cases", len(file.Cases))
	}
}

func TestNumbersAreThoseOfScikitLearn(t *testing.T) {
	var file struct {
		Cases []struct {
			X, Y              []float64
			Pearson, Spearman float64 // null stays 0
			MSE, MAE, R2      float64
		}
	}
	read(t, "correlation.json", &file)

	for _, c := range file.Cases {
		got := OfNumbers(c.X, c.Y)
		near(t, "mean squared error", got[MSE], c.MSE)
		near(t, "mean absolute error", got[MAE], c.MAE)
		near(t, "R2", got[R2], c.R2)
		near(t, "Pearson", got[Pearson], c.Pearson)
		near(t, "Spearman", got[Spearman], c.Spearman)
	}
}

func TestTextsAreThoseOfRougeScoreAndSacreBLEU(t *testing.T) {
	type f1 struct{ F1 float64 }
	var file struct {
		Pairs []struct {
			Candidate, Reference string
			Rouge                struct{ Rouge1, Rouge2, RougeL f1 }
			Tokens               struct{ Candidate, Reference string } `json:"tokens_13a"`
			Exact                float64                               `json:"squad_exact"`
			F1                   float64                               `json:"squad_f1"`
		}
		Corpus struct {
			BLEU struct{ Score float64 } `json:"bleu_13a"`
		}
	}
	read(t, "text.json", &file)

	var answers []string
	var references [][]string
	for _, p := range file.Pairs {
		answers = append(answers, p.Candidate)
		references = append(references, []string{p.Reference})

		got := OfTexts([]string{p.Candidate}, [][]string{{p.Reference}})
		for what, x := range map[string][2]float64{
			"ROUGE-1": {got[Rouge1], p.Rouge.Rouge1.F1}, "ROUGE-2": {got[Rouge2], p.Rouge.Rouge2.F1},
			"ROUGE-L":     {got[RougeL], p.Rouge.RougeL.F1},
			"exact match": {got[ExactMatch], p.Exact}, "token F1": {got[TokenF1], p.F1},
		} {
			// The reference implementations cannot read scripts without spaces.
			if !strings.ContainsFunc(p.Reference, isUnspaced) {
				near(t, what+" of "+p.Candidate, x[0], x[1])
			}
		}

		if tokens := strings.Join(tokens13a(p.Candidate), " "); tokens != p.Tokens.Candidate {
			t.Errorf("tokens %q, want %q", tokens, p.Tokens.Candidate)
		}
	}

	near(t, "BLEU", OfTexts(answers, references)[BLEU], file.Corpus.BLEU.Score)
}

func TestTextScoresReadAllScriptsAndNumbers(t *testing.T) {
	for _, tt := range []struct {
		answer, reference string
		exact, f1, rouge  float64
	}{
		{"你好 世界", "你好 美丽 世界", 0, 0.8, 0.8},
		{"你好世界。", "你好世界", 1, 1, 1},
		{"«Καλή μέρα»", "καλή μέρα", 1, 1, 1},
		{"2024", "В 2024 году", 0, 0.5, 0.5},
		{"किताब", "कातिब", 0, 0, 0},
		{"A", "A", 1, 1, 1},
		{"A-", "A+", 0, 0, 1},
		{"C", "C#", 0, 0, 1},
		{"ab−.", "AB-", 1, 1, 1},
		{"31", "- 31", 0, 0, 0},
		{"-> 5", "5", 1, 1, 1},
		{"-31", "$- 31$", 1, 1, 1},
		{`$\pi$`, `$-\pi$`, 0, 0, 0},
		{">2", "<2", 0, 0, 1},
		{"", "A", 0, 0, 0},
		{"-", "+", 0, 0, 0},
		{"-$5", "5", 0, 0, 0},
		{"−٥", "-5", 1, 1, 1},
		{".5", "0.5", 1, 1, 1},
		{"1/2", "12", 0, 0, 0},
		{"1.5", "15", 0, 0, 0},
		{"1,500.", "1500", 1, 1, 0},
	} {
		got := OfPair(tt.answer, tt.reference)
		near(t, "exact match of "+tt.answer, got[ExactMatch], tt.exact)
		near(t, "token F1 of "+tt.answer, got[TokenF1], tt.f1)
		near(t, "ROUGE-L of "+tt.answer, got[RougeL], tt.rouge)
	}

	near(t, "BLEU", OfTexts([]string{"你好美丽世界"}, [][]string{{"你好美丽世界"}})[BLEU], 100)
}

func TestAnAnswerCountsWithItsBestReference(t *testing.T) {
	got := OfTexts([]string{"red bell", "big old tower"}, [][]string{{"green", "red bell"}, {"big", "old tower"}})
	near(t, "exact match", got[ExactMatch], 0.5)
	near(t, "token F1", got[TokenF1], (1+0.8)/2)
	near(t, "ROUGE-2", got[Rouge2], (1+2.0/3)/2)
}

// Of the 1- to 4-grams, 5 of 5, 4 of 4, 3 of 3 and 1 of 2 are in some reference. The closest one has 6 words.
func TestBLEUWithSeveralReferences(t *testing.T) {
	got := OfTexts([]string{"a b c d e"}, [][]string{{"a b c d x x x x", "y y y c d e"}})
	near(t, "BLEU", got[BLEU], 100*math.Exp(1-6.0/5)*math.Pow(0.5, 0.25))
}

func TestUndefinedMetricsAreNaN(t *testing.T) {
	c := TallyClasses(3, []int{0, 1}, []int{0, 0})
	for what, x := range map[string]float64{
		"the precision of a class that is never predicted": c[1].Score().Precision,
		"the recall of a class without examples":           c[2].Score().Recall,
		"Matthews' coefficient of equal answers":           c.Matthews(),
		"the accuracy of no examples":                      TallyClasses(2, nil, nil).Accuracy(),
		"the AUC of one class":                             AUC([]float64{1, 2}, []bool{true, true}),
	} {
		if !math.IsNaN(x) {
			t.Errorf("%s is %v", what, x)
		}
	}
}

func TestValuesLeaveOutUndefinedMetrics(t *testing.T) {
	for _, tt := range []struct {
		truth, predicted []float64
		want             []string
	}{
		{[]float64{1, 2}, []float64{3, 3}, []string{MAE, MSE, R2}},
		{[]float64{3, 3}, []float64{1, 2}, []string{MAE, MSE}},
		{nil, nil, nil},
	} {
		got := OfNumbers(tt.truth, tt.predicted)
		got.Set(Perplexity, math.Inf(1))

		if !slices.Equal(slices.Sorted(maps.Keys(got)), tt.want) {
			t.Errorf("%v for %v: %v; want only %q", tt.predicted, tt.truth, got, tt.want)
		}
	}
}

// The interval for 58 right of 60 is that of statsmodels' proportion_confint(58, 60, method="wilson").
func TestInterval(t *testing.T) {
	low, high := Interval(58.0/60, 60)
	if math.Abs(low-0.88636) > 1e-4 || math.Abs(high-0.99081) > 1e-4 {
		t.Errorf("%.5f to %.5f", low, high)
	}
}

func TestPartialCreditGivesANarrowerInterval(t *testing.T) {
	for key, want := range map[string]float64{RougeL: 0.02, NDCG10: 0.02, ExactMatch: 0.096} {
		e := Named(key).Around(0.5, 0.02, 100)
		if got := (e.High - e.Low) / 2; math.Abs(got-want) > 1e-3 {
			t.Errorf("%s has a margin of %.4f, want %v", key, got, want)
		}
	}
}

func TestAUC(t *testing.T) {
	for want, x := range map[float64]struct {
		scores []float64
		of     []bool
	}{
		1:    {[]float64{0.1, 0.4, 0.8}, []bool{false, false, true}},
		0.75: {[]float64{0.1, 0.4, 0.35, 0.8}, []bool{false, false, true, true}}, // scikit-learn's example
		0.5:  {[]float64{1, 1}, []bool{true, false}},
	} {
		if got := AUC(x.scores, x.of); !(math.Abs(got-want) <= 1e-12) {
			t.Errorf("%v: %v, want %v", x, got, want)
		}
	}
}

func TestRanksOfNaN(t *testing.T) {
	if got, want := ranksOf([]float64{2, math.NaN(), 2}), []float64{2.5, 1, 2.5}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The value is that of scipy.stats.t.interval.
func TestMargin(t *testing.T) {
	if got := Margin([]float64{1, 2, 3, 4, 5}); math.Abs(got-1.963243) > 1e-6 {
		t.Errorf("%v, want 1.963243", got)
	}
}
