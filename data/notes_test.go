package data

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"pgregory.net/rapid"

	"carillon/job"
)

// loaded returns the labels or numbers of a file's examples, and the corpus.
func loaded(t *testing.T, name, text string, spec job.Spec) (string, *Corpus) {
	t.Helper()
	spec.Datasets = []job.Dataset{{Path: file(t, name, text)}}
	c, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	return targetsOf(c), c
}

func targetsOf(c *Corpus) string {
	var all []string
	for _, x := range whole(c.examples) {
		if x.Label == "" {
			all = append(all, fmt.Sprint(x.Value))
		} else {
			all = append(all, x.Label)
		}
	}
	return strings.Join(all, "|")
}

func TestWhatIsDecidedAboutCellsIsTold(t *testing.T) {
	for _, tt := range []struct {
		name, text string
		labels     []string
		want       string
		notes      []string
	}{
		{"x.csv", "text;label\na;1.234,5\nb;NA\n;2\nNA;3\n", nil, "1234.5|3", []string{
			"x.csv: the columns are separated by semicolons",
			`2 records with a missing value left out; the first: x.csv:3: field "label" is NA, expected a number`,
			`1 number with a decimal comma or thousands separators; the first: x.csv:2: "1.234,5" is 1234.5`,
		}},
		{"x.jsonl", `{"text":"a","label":null}` + "\n" + `{"text":"b","label":"None"}`, nil, "None", []string{
			`1 record with a missing value left out; the first: x.jsonl:1: ` +
				`field "label" is null, expected the name or the number of a class`,
		}},
		{"x.csv", "text,label\na,EU\nb,NA\n", []string{"EU", "NA"}, "EU|NA", nil},
		{"x.csv", "text,label\na,Good\nb,good \nc,Good\nd, very  bad\n", nil, "Good|Good|Good|very bad", []string{
			`2 labels read in another spelling: " very  bad" as "very bad" (1), "good " as "Good" (1)`,
		}},
		{
			"x.csv", "text,label\na,a\nb,A\nc,b\n", []string{"a", "A", "B"}, "a|A|B",
			[]string{`1 label read in another spelling: "b" as "B" (1)`},
		},
	} {
		got, c := loaded(t, tt.name, tt.text, job.Spec{Labels: tt.labels})
		report := Report{ReadReport: c.report}
		if got != tt.want || !slices.Equal(c.Notes(), tt.notes) || !strings.Contains(report.String(), strings.Join(tt.notes, "\n")) {
			t.Errorf("%q: %s with notes %q; want %s with %q", tt.text, got, c.Notes(), tt.want, tt.notes)
		}
	}
}

func TestEveryRecordOfATableIsAnExampleOrCounted(t *testing.T) {
	outer := t
	rapid.Check(t, func(t *rapid.T) {
		lines := rapid.SliceOf(rapid.SampledFrom([]string{"a,x", "b,X ", "NA,y", "c,", ",y", "d,NA", "e", "f,y,z"})).Draw(t, "lines")
		_, c := loaded(outer, "x.csv", "text,label\n"+strings.Repeat("g,y\n", 2)+strings.Join(lines, "\n"), job.Spec{
			Data: job.Data{OnBadRow: "skip"},
		})

		incomplete, all := (Report{ReadReport: c.report}).incomplete()
		warned := strings.Contains(strings.Join((Report{ReadReport: c.report}).Warnings(), "\n"), "a value is missing")
		removed := Report{ReadReport: c.report}.Removed()
		if c.Len()+removed != len(lines)+2 || all != len(lines)+2 || warned != (20*incomplete > all) {
			t.Fatalf("%d examples and %d removed of %d; warned: %v", c.Len(), removed, len(lines)+2, warned)
		}
	})
}

func TestAFileWithoutAnyLabelIsRefused(t *testing.T) {
	_, _, err := read(t.Context(), job.Dataset{Path: file(t, "x.csv", "text,label\na,\nb,NA\n")})
	const want = `no examples: 2 records with a missing value; the first: x.csv:2: field "label" is empty`
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("err = %v; want %s", err, want)
	}
}

func TestClassesKeepTheNumbersOfTheirFile(t *testing.T) {
	type record struct {
		Text  string `parquet:"text"`
		Label int    `parquet:"label"`
	}
	var b bytes.Buffer
	names := parquet.KeyValueMetadata("huggingface", `{"info": {"features": {"label": {"_type": "ClassLabel", "names": ["yes", "N/A"]}}}}`)
	if err := parquet.Write(&b, []record{{"a", 1}, {"b", 0}, {"c", -1}}, names); err != nil {
		t.Fatal(err)
	}

	for labels, want := range map[string]string{
		"": "N/A|yes [yes N/A]", "N/A YES": "N/A|YES [N/A YES]", "ja nein": "nein|ja [ja nein]", "0 1": "1|0 [0 1]",
	} {
		spec := job.Spec{Labels: strings.Fields(labels)}
		_, c := loaded(t, "x.parquet", b.String(), spec)
		spec, err := resolve(c, spec, false)
		if got := fmt.Sprint(targetsOf(c), " ", spec.Labels); err != nil || got != want {
			t.Errorf("labels %q: %s, err = %v; want %s", labels, got, err, want)
		}
	}
}
