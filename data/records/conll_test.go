package records

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"

	"carillon/job"
)

func TestCoNLL(t *testing.T) {
	const text = "-DOCSTART- -X- O\n\nAsk VB O\nMira NNP B-PER\n\n\n\" X O\n"
	for _, name := range []string{"a.conll", "a.txt", "a.tsv"} {
		rows, errs := readRecords(t, job.Dataset{Path: file(t, name, text)})
		var got []any
		for _, r := range rows {
			got = append(got, r.From, r.Fields)
		}

		want := fmt.Sprintf(`[%s:3 map[ner_tags:[O B-PER] tokens:[Ask Mira]] %[1]s:7 map[ner_tags:[O] tokens:["]]]`, name)
		if errs != nil || fmt.Sprint(got) != want {
			t.Errorf("%v, errors %v; want %s", got, errs, want)
		}
	}
}

// Each line ends at most one sentence, and a sentence has a tag for each word.
func FuzzCoNLL(f *testing.F) {
	f.Add("a O\nb\n\n\xff O\n\nc B-X")

	f.Fuzz(func(t *testing.T, text string) {
		layout := conllLayout{numbered: numberedStart.MatchString(text)}
		layout.width = max(2, layout.widthOf(text))

		c := conllReader{r: bufio.NewReader(strings.NewReader(text)), conllLayout: layout}
		for range strings.Count(text, "\n") + 2 {
			r, err := c.next()
			if err == io.EOF {
				return
			}
			if err == nil && len(r.Fields["tokens"].([]any)) != len(r.Fields["ner_tags"].([]any)) {
				t.Fatal(r.Fields)
			}
		}
		t.Error("the reading does not end")
	})
}

func TestWholeTablesOfPandasAreRefused(t *testing.T) {
	for text, refused := range map[string]bool{
		`{"a":{"0":"x","1":"y"},"b":{"0":1,"1":2}}`:    true,
		`{"0":{"a":"x"},"1":{"a":"y"}}`:                false,
		`{"columns":["a"],"index":[0],"data":[["x"]]}`: true,
		`{"translation":{"en":"x","de":"y"}}`:          false,
		`{"a":{"0":"x"}}` + "\n" + `{"a":{"0":"y"}}`:   false,
	} {
		_, errs := readRecords(t, job.Dataset{Path: file(t, "x.json", text)})
		if strings.Contains(fmt.Sprint(errs), `orient="records"`) != refused {
			t.Errorf("%s: errors %v", text, errs)
		}
	}
}

func TestNumberedCoNLL(t *testing.T) {
	const text = "# text = Ada, 10 000\n1\tAda\tB-PER\t-\n2\t10 000\tO\t-\n\n# text = #\n1\t#\tO\t-\n"

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.iob2", text)})
	if errs != nil || len(got) != 2 || fmt.Sprint(got[0].Fields) != "map[ner_tags:[B-PER O] tokens:[Ada 10 000]]" {
		t.Errorf("records %v, errors %v", got, errs)
	}
}
