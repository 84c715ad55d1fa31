package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
)

// listSpec returns a recipe for files of training and validation records of a type.
func listSpec(t *testing.T, typ, train, validation string, labels ...string) job.Spec {
	return job.Spec{
		Data: job.Data{
			Datasets:     []job.Dataset{{Path: file(t, "a.jsonl", train), Type: typ}},
			TestDatasets: []job.Dataset{{Path: file(t, "b.jsonl", validation), Type: typ}},
		},
		Tokenization: job.Tokenization{SequenceLen: 6},
		Objective:    job.Objective{Labels: labels},
	}
}

func TestALabelThatIsOnlyHeldOutGetsAWarning(t *testing.T) {
	spec := listSpec(t, schema.TypeMultiLabel, `{"text":"x","labels":"c|a|A"}`+"\n"+`{"text":"y","labels":""}`,
		`{"text":"z","labels":"b,a"}`)
	rows, report, err := prepare(t, byteTokenizer(t, end), spec)
	if err != nil || fmt.Sprint(rows[0].Labels, rows[1].Labels, rows[2].Labels) != "[0 2] [] [0 1]" {
		t.Fatalf("%v: %v", rows, err)
	}

	for _, want := range []string{
		"a: 1 (50.0 %), b: 0 (0.0 %), c: 1 (50.0 %), 1 example without any", `no training example has the labels ["b"]`,
	} {
		if got := withWarnings(report); !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	}

	spec.Labels = []string{"a", "c"}
	c, _ := Load(t.Context(), spec, nil)
	if _, err := resolve(c, spec, false); err == nil || !strings.Contains(err.Error(), `expected "b" too, a label of b.jsonl:1`) {
		t.Errorf("labels without b: %v", err)
	}
}

// Each word keeps its label, even if the text or the word itself is longer than sequence_len.
func TestWordsAreDividedIntoRows(t *testing.T) {
	tok := byteTokenizer(t, end)
	record := `{"tokens":["ab","c","de","fghijklm","n"],"ner_tags":[1,0,2,0,1]}`
	rows, report, err := prepare(t, tok, listSpec(t, schema.TypeTokenCls, record, record, "O", "B-X", "I-X"))
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, row := range rows[:report.Train] {
		got = append(got, textOf(labeledWords(tok, row, []string{"O", "B", "I"})))
	}
	want := []string{"ab/B c/O", "de/I", "fghij/O", "n/B"}
	if !slices.Equal(got, want) || report.Divided != 2 || report.Labels[1] != (LabelCount{"B-X", 2, 2}) {
		t.Errorf("%q, want %q; the report is %+v", got, want, report)
	}

	_, report, _ = prepare(t, tok, listSpec(t, schema.TypeTokenCls, record, record))
	if !strings.Contains(withWarnings(report), "the labels are numbers") {
		t.Errorf("no warning of numbers:\n%s", withWarnings(report))
	}
}

func TestColumnsOfFlagsKeepTheirOrder(t *testing.T) {
	spec := job.Spec{
		Data: job.Data{Datasets: []job.Dataset{
			{Path: file(t, "a.csv", "text,z,a\nx,1,0\ny,0,1\n"), Type: schema.TypeMultiLabel, Output: "z,a"},
		}},
	}

	c, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}

	if spec, err = resolve(c, spec, false); err != nil || !slices.Equal(spec.Labels, []string{"z", "a"}) {
		t.Errorf("labels %q, %v", spec.Labels, err)
	}
}

func TestTheReportNamesTheLimitThatDividesTexts(t *testing.T) {
	record := `{"tokens":["ab","cd","ef","gh"],"ner_tags":[1,0,1,0]}`
	spec := listSpec(t, schema.TypeTokenCls, record, record, "O", "B-X")
	_, report, err := prepare(t, byteTokenizer(t, end), spec)
	if err != nil {
		t.Fatal(err)
	}

	want := fmt.Sprintf("longer than sequence_len %d became several examples", spec.SequenceLen)
	if got := withWarnings(report); !strings.Contains(got, want) {
		t.Errorf("the report lacks %q:\n%s", want, got)
	}
}
