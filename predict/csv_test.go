package predict

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/data/records"
)

func TestOnlyFormulasAreEscaped(t *testing.T) {
	for _, formula := range []string{"=1+2", "+A1", "-1+2", "@SUM(A1)", "\t=1", "\r=1", " =1", "-1\n+A1"} {
		if got := escapeFormula(formula); got != "'"+formula {
			t.Errorf("%q becomes %q", formula, got)
		}
	}

	for _, harmless := range []string{"", "a=b", "-1", "+0,5", "-1.5e-3", "-3%", "-", "'=1", "é"} {
		if got := escapeFormula(harmless); got != harmless {
			t.Errorf("%q becomes %q", harmless, got)
		}
	}
}

func TestCSVHasNoFormulasAndJSONIsExact(t *testing.T) {
	record := records.Record{Columns: []string{"=a"}, Fields: map[string]any{"=a": "=1+2"}}
	narrow := Table{records: []records.Record{record}, added: [][]Field{nil}}
	wide := Table{records: narrow.records, added: [][]Field{{{Name: "answer", Value: "@b"}}}}

	var text strings.Builder
	if err := wide.WriteCSV(&text); err != nil || text.String() != "'=a,answer\n'=1+2,'@b\n" {
		t.Errorf("WriteCSV gives %q, %v", text.String(), err)
	}

	for name, want := range map[string]string{
		"out.csv":   "'=a,answer\n'=1+2,\n'=1+2,'@b\n",
		"out.jsonl": `{"=a":"=1+2"}` + "\n" + `{"=a":"=1+2","answer":"@b"}` + "\n",
	} {
		file := NewTableFile(filepath.Join(t.TempDir(), name))
		for _, table := range []Table{narrow, wide} {
			if err := file.Append(table); err != nil {
				t.Fatal(err)
			}
		}

		if got, err := os.ReadFile(file.PartialPath()); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", name, got, err, want)
		}
	}
}
