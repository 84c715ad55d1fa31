package data

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
)

// badLines has four bad records (broken JSON, not UTF-8, two with missing fields) and
// five good ones.
var badLines = strings.Join([]string{
	`{"prompt":"1","completion":"a"}`, `{"prompt":"2",`, `{"prompt":"3","completion":"a"}`,
	`{"prompt":"4"}`, `{"prompt":"5","completion":"a"}`, "{\"prompt\":\"\xff\"}",
	`{"prompt":"7","completion":"a"}`, `{"prompt":"8","completion":[{}]}`, `{"prompt":"9","completion":"a"}`,
}, "\n")

func TestOnBadRow(t *testing.T) {
	spec := job.Spec{
		Data: job.Data{
			Datasets: []job.Dataset{{Path: file(t, "x.jsonl", badLines), Type: schema.TypePromptCompletion}},
			OnBadRow: "skip",
		},
	}

	examples, report, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)
	if err != nil {
		t.Fatal(err)
	}

	var prompts []string
	for _, x := range examples {
		prompts = append(prompts, x.Prompt)
	}
	if want := []string{"1", "3", "5", "7", "9"}; !slices.Equal(prompts, want) {
		t.Errorf("prompts %q, want %q", prompts, want)
	}

	s := report.Sources[0]
	if s.BadRows != 4 || s.Examples != 5 || len(s.BadRowErrors) != 3 || !strings.HasPrefix(s.BadRowErrors[0], "x.jsonl:2: broken JSON") {
		t.Errorf("source %+v, want 4 bad rows, the first 3 of them shown", s)
	}

	for _, strategy := range []string{"", "error"} {
		spec.OnBadRow = strategy
		_, _, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)
		if err == nil || !strings.Contains(err.Error(), "x.jsonl:2: broken JSON") {
			t.Errorf("on_bad_row %q: err = %v; want that of line 2", strategy, err)
		}
	}
}

func TestOnBadRowSkipsOnlyBadRows(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"x.csv", "text\na\n\"b\"c\nd\n", "x.csv:3: a stray quote"},
		{"x.json", `[{"text":"a"} {"text":"b"}]`, "x.json:1: broken JSON"},
		{"x.csv", "a,a\n1,2\n", "both named"},
		{"x.tsv", "é\xff\n1\n", "x.tsv:1: header line: not UTF-8"},
		{"x.jsonl", "{\"text\":\"a\"}", "x.jsonl: columns has no effect on a file of the format jsonl"},
		{"x.jsonl", "[]\n{\n", `no examples: 2 records, all bad; the first: x.jsonl:1`},
	} {
		spec := job.Spec{
			Data: job.Data{
				Datasets: []job.Dataset{{Path: file(t, tt.name, tt.text), Type: schema.TypeText}},
				OnBadRow: "skip",
			},
		}
		if strings.Contains(tt.want, "columns has") {
			spec.Datasets[0].Columns = []string{"text"}
		}

		_, _, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %q: err = %v; want %q", tt.name, tt.text, err, tt.want)
		}
	}
}

func TestTestDatasetsAreHeldOut(t *testing.T) {
	train := file(t, "train.csv", "text\na\nb\n")
	test := file(t, "test.csv", "text\nc\n")
	spec := job.Spec{Datasets: []job.Dataset{{Path: train}}, TestDatasets: []job.Dataset{{Path: test}}}
	examples, report, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, x := range examples {
		if x.Validation != (x.Text == "c") {
			t.Errorf("%q: held out %v", x.Text, x.Validation)
		}
	}
	if len(examples) != 3 || len(report.Sources) != 2 || report.Sources[1].Validation != 1 || !report.Sources[0].Reading.Guessed {
		t.Errorf("%d examples, sources %+v", len(examples), report.Sources)
	}

	spec.TestDatasets = []job.Dataset{{Path: "none.csv"}}
	const want = "test_datasets[0] none.csv: no such file or directory"
	if _, _, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("err = %v; want %q", err, want)
	}
}

func TestSplitBy(t *testing.T) {
	for _, tt := range []struct {
		text, skip, want string
	}{
		{`{"text":"a","who":"x"}` + "\n" + `{"text":"b","who":7}` + "\n" + `{"text":"c","who":true}`, "", "x 7 true"},
		{`{"text":"a"}`, "", `split_by: no column "who"`},
		{`{"text":"a","who":null}`, "", `field "who", which split_by names, is null`},
		{`{"text":"a","who":""}`, "", `field "who", which split_by names, is empty: expected a string or a number`},
		{`{"text":"a","who":[]}`, "", `is a list: expected a string or a number`},
		{`{"text":"a"}` + "\n" + `{"text":"b","who":"x"}`, "skip", "x"},
	} {
		spec := job.Spec{
			Data: job.Data{Datasets: []job.Dataset{{Path: file(t, "x.jsonl", tt.text)}}, SplitBy: "who", OnBadRow: tt.skip},
		}
		examples, _, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)

		var groups []string
		for _, x := range examples {
			groups = append(groups, x.SplitKey)
		}
		if got := strings.Join(groups, " "); got != tt.want && (err == nil || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: groups %s, err = %v; want %s", tt.text, got, err, tt.want)
		}
	}
}

// progress is an Env that calls a function.
type progress func(what string, done, total int)

func (progress) Hub() hub.Client                         { return quiet{}.Hub() }
func (progress) CachesDatasets() bool                    { return true }
func (p progress) Progress(what string, done, total int) { p(what, done, total) }

func TestReadProgress(t *testing.T) {
	var lines strings.Builder
	for i := range 10000 {
		fmt.Fprintf(&lines, "{\"text\":\"%d\"}\n", i)
	}
	path := file(t, "x.jsonl", lines.String())

	var reported []string
	_, err := Load(t.Context(), job.Spec{
		Data: job.Data{Datasets: []job.Dataset{{Path: path}}},
	}, progress(func(what string, done, total int) {
		reported = append(reported, fmt.Sprint(strings.ReplaceAll(what, path, "FILE"), " ", done, "/", total))
	}))

	want := []string{
		"reading FILE 4096/0", "reading FILE 8192/0", "looking at the columns of FILE 0/0",
		"checking the records of FILE 4096/10000", "checking the records of FILE 8192/10000",
		"looking for duplicates 0/10000", "looking for duplicates 4096/10000", "looking for duplicates 8192/10000",
		"splitting off the validation set 0/0",
	}
	if err != nil || !slices.Equal(reported, want) {
		t.Errorf("progress %q, err = %v; want %q", reported, err, want)
	}
}

func TestLimitOfASortedFile(t *testing.T) {
	var lines strings.Builder
	for i := range 400 {
		fmt.Fprintf(&lines, "{\"text\":\"text %d\",\"label\":\"class %d\"}\n", i, i/100)
	}
	path := file(t, "x.jsonl", lines.String())

	for want, d := range map[string]job.Dataset{
		"": {Path: path, Limit: 40},
		`split or limit keeps only 2 of the 4 classes in "label"`: {Path: path, Limit: 40, Split: "train[:200]"},
	} {
		examples, report, err := readWhole(t.Context(), ReadSettings{Datasets: []job.Dataset{d}}, tasks.Encoder, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(report.Sources[0].Reading.Warnings, "; "); len(examples) != 40 || got != want {
			t.Errorf("split %q: %d examples, warnings %q; want 40 and %q", d.Split, len(examples), got, want)
		}
	}
}

func TestAdviceNamesItsDataset(t *testing.T) {
	path := file(t, "x.json", `{"train":[{"text":"a"}],"test":[{"text":"b"}]}`)
	spec := job.Spec{
		Data: job.Data{
			Datasets:     []job.Dataset{{Path: path, Field: "train"}},
			TestDatasets: []job.Dataset{{Path: path}},
		},
	}

	_, _, err := readWhole(t.Context(), ReadSettingsOf(spec), tasks.Decoder, nil)
	want := []string{"test_datasets.0.field=train", "test_datasets.0.field=test"}
	if fixable, ok := errors.AsType[*job.Fixable](err); !ok || !slices.Equal(fixable.Changes, want) {
		t.Errorf("err = %#v; want the changes %q", fixable, want)
	}
}

func TestBadRowsAreCountedAmongThoseRead(t *testing.T) {
	const goodAndBad = `{"text": "a"}` + "\nnull\n"

	for pairs, want := range map[int]string{10: "(10 of 20 records", 600: "(500 of the first 1001 records"} {
		path := filepath.Join(t.TempDir(), "x.jsonl")
		if err := os.WriteFile(path, []byte(strings.Repeat(goodAndBad, pairs)), 0o644); err != nil {
			t.Fatal(err)
		}

		_, err := readFiles(t.Context(), job.Dataset{Path: path}, false, quiet{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v; want %q", err, want)
		}
	}
}
