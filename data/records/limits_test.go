package records

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"carillon/job"
)

// lower sets a limit until the test ends.
func lower[T any](t *testing.T, limit *T, value T) {
	full := *limit
	t.Cleanup(func() { *limit = full })
	*limit = value
}

// lowerBudget allows 1 MB, or ten times the size of the files.
func lowerBudget(t *testing.T) {
	lower(t, &minBudget, 1e6)
	lower(t, &budgetRatio, 10)
}

// allocatedBy returns how many bytes a function allocates.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// nestedJSON returns objects inside each other, which all have one key.
func nestedJSON(key string, levels int) string {
	return strings.Repeat(`{"`+key+`":`, levels) + "1" + strings.Repeat("}", levels)
}

// wideJSON returns an object with n fields.
func wideJSON(n int) string {
	fields := make([]string, n)
	for i := range fields {
		fields[i] = fmt.Sprintf(`"c%d":1`, i)
	}
	return "{" + strings.Join(fields, ",") + "}"
}

// zerosJSON returns a list of n numbers.
func zerosJSON(n int) string { return "[" + strings.Repeat("0,", n-1) + "0]" }

func TestAJSONRecordBeyondALimitIsABadRecord(t *testing.T) {
	lower(t, &maxValues, 150_000)

	for _, tt := range []struct{ within, beyond, want string }{
		{within: nestedJSON("k", 100), beyond: nestedJSON("k", 101), want: "nested more than 100 deep, the limit"},
		{within: `{"a":[[]]}`, beyond: `{"a":` + strings.Repeat("[", 100_000) + strings.Repeat("]", 100_000) + "}", want: "100 deep"},
		{within: wideJSON(100_000), beyond: wideJSON(100_001), want: "more than 100000 columns, the limit"},
		{within: `{"a":` + zerosJSON(149_998) + "}", beyond: `{"a":` + zerosJSON(150_000) + "}", want: "150000 values, the limit"},
	} {
		for name, text := range map[string]string{
			"x.jsonl":       tt.beyond + "\n" + tt.within + "\n",
			"lines.json":    tt.beyond + "\n" + tt.within + "\n",
			"an array.json": "[" + tt.beyond + "," + tt.within + "]",
		} {
			got, errs := readRecords(t, job.Dataset{Path: file(t, name, text)})
			if len(got) != 1 || len(errs) != 1 || !strings.Contains(errs[0].Error(), tt.want) {
				t.Errorf("%s: %d records, errors %v; want one record and %q", name, len(got), errs, tt.want)
			}
		}
	}
}

func TestADocumentMayHaveMoreValuesThanARecord(t *testing.T) {
	lower(t, &maxValues, 100)
	lowerBudget(t)

	document := func(records int) string {
		return file(t, "x.json", `{"data":[`+strings.Repeat(`{"a":`+zerosJSON(50)+`},`, records)+`{"a":[]}]}`)
	}

	if got, errs := readRecords(t, job.Dataset{Path: document(99)}); len(got) != 100 || errs != nil {
		t.Errorf("%d records, errors %v; want 100", len(got), errs)
	}
	if _, errs := readRecords(t, job.Dataset{Path: document(999)}); len(errs) != 1 || !errors.Is(errs[0], errLimit) {
		t.Errorf("errors %v; want one about the limit", errs)
	}
}

func TestTheFilesOfADatasetShareOneBudget(t *testing.T) {
	lowerBudget(t)

	dir := t.TempDir()
	part := compress(t, "x.zst", []byte(`{"text":"`+strings.Repeat("a", 400_000)+`"}`))
	for i := range 3 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".jsonl.zst")), part, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, errs := readRecords(t, job.Dataset{Path: dir})
	if len(got) != 2 || len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), "2.jsonl.zst: the data expands to more than 0.001 GB") {
		t.Fatalf("%d records, errors %v; want the third file to exceed the budget", len(got), errs)
	}

	fixable, ok := errors.AsType[*job.Fixable](errs[0])
	if !ok || !slices.Equal(fixable.Changes, []string{"datasets.0.max_expanded_gb=1"}) {
		t.Errorf("err = %#v; want one that suggests a higher limit", errs[0])
	}
}

func TestTheBudgetCountsWhateverAFileRepeats(t *testing.T) {
	lowerBudget(t)

	long := strings.Repeat("a", 20_000)
	questions := strings.Repeat(`{"question":"q"},`, 999) + `{"question":"q"}`
	zipped := func(text string) string { return string(compress(t, "x.zst", []byte(text))) }

	for name, text := range map[string]string{
		"context.jsonl":   `{"context":"` + long + `","qas":[` + questions + "]}",
		"key.jsonl":       `{"` + long + `":1,"qas":[` + questions + "]}",
		"header.csv":      "text," + long + "\n" + strings.Repeat("1,2\n", 1000),
		"empty.jsonl.zst": zipped(strings.Repeat("{}\n", 10_000)),
		"bad.jsonl.zst":   zipped(strings.Repeat("x\n", 10_000)),
		"blank.jsonl.zst": zipped(strings.Repeat("\n", 2e6)),
		"table.csv.zst":   zipped("a,b\n" + strings.Repeat(long+",1\n", 100)),
		"shared.xlsx":     workbookWithSharedText(t, long, 1, 1000),
		"unzipped.xlsx":   workbookWithSharedText(t, strings.Repeat(long, 100), 1, 0),
	} {
		_, errs := readRecords(t, job.Dataset{Path: file(t, name, text)})
		if len(errs) == 0 || !strings.Contains(errs[len(errs)-1].Error(), "raise max_expanded_gb") {
			t.Errorf("%s: %d errors; want the last to name the budget", name, len(errs))
		}
	}
}

func TestRepetitiveDataIsWithinTheBudget(t *testing.T) {
	lower(t, &minBudget, 0) // as for a dataset of any size

	var text strings.Builder
	for i := range 100 {
		text.WriteString(`{"input_ids":[`)
		for k := range 70 {
			fmt.Fprint(&text, (i*70+k)*(i+k+7919)%30011, ",")
		}
		fmt.Fprintf(&text, "%s,\"attention_mask\":%s}\n", zerosJSON(4096)[1:], zerosJSON(4166))
	}

	data := compress(t, "x.zst", []byte(text.String()))
	if got, errs := readRecords(t, job.Dataset{Path: file(t, "x.jsonl.zst", string(data))}); len(got) != 100 || errs != nil {
		t.Errorf("%d records, errors %v; want 100", len(got), errs)
	}
}

// workbookWithSharedText returns an Excel file whose cells all refer to one text.
func workbookWithSharedText(t *testing.T, text string, columns, rows int) string {
	row := "<row>" + strings.Repeat(`<c t="s"><v>0</v></c>`, columns) + "</row>"
	plain := workbookWithXML(t, strings.Repeat(row, rows))

	r, err := zip.NewReader(bytes.NewReader(plain), int64(len(plain)))
	if err != nil {
		t.Fatal(err)
	}

	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, f := range r.File {
		if f.Name != "xl/sharedStrings.xml" {
			err = errors.Join(err, w.Copy(f))
		}
	}

	shared, _ := w.Create("xl/sharedStrings.xml")
	_, writeErr := io.WriteString(shared, `<sst xmlns="`+excelize.NameSpaceSpreadSheet.Value+`"><si><t>`+text+"</t></si></sst>")
	if err := errors.Join(err, writeErr, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestSmallFilesAreRefusedBeforeTheyFillTheMemory(t *testing.T) {
	lower(t, &minBudget, 10e6)
	lower(t, &budgetRatio, 10)
	lower(t, &maxRecord, 10<<20)
	lower(t, &maxValues, 10_000)

	long := strings.Repeat("a", 100_000)
	around := strings.TrimSuffix(wideJSON(2000), "}")

	for name, text := range map[string]string{
		"rows.xlsx":     workbookWithSharedText(t, long, 1, 10_000),
		"one row.xlsx":  workbookWithSharedText(t, long, 10_000, 1),
		"deep.jsonl":    nestedJSON(long[:100], 9000),
		"values.jsonl":  `{"a":` + zerosJSON(4e6) + "}",
		"flatten.jsonl": around + `,"text":"` + long + `","qas":[` + strings.Repeat(`{"question":"q"},`, 3000) + "{}]}",
	} {
		path := file(t, name, text)

		var errs []error
		allocated := allocatedBy(func() { _, errs = readRecords(t, job.Dataset{Path: path}) })

		if len(errs) != 1 || !strings.Contains(errs[0].Error(), "the limit") || allocated > 100e6 {
			t.Errorf("%s: errors %v after %d MB; want one about a limit within 100 MB", name, errs, allocated>>20)
		}
	}
}

func TestALongKeyIsNotRepeatedForEachFieldInIt(t *testing.T) {
	text := `{"` + strings.Repeat("k", 100_000) + `":` + strings.ReplaceAll(wideJSON(10_000), ":1", `:[{}]`) + "}"
	path := file(t, "x.json", text)

	allocated := allocatedBy(func() {
		got, errs := readRecords(t, job.Dataset{Path: path})
		if len(got) != 1 || errs != nil {
			t.Fatalf("%d records, errors %v; want one", len(got), errs)
		}
		NewWriter(nil).noteFields(got[0])
	})

	if allocated > 100*uint64(len(text)) {
		t.Errorf("%d MB for a file of %d kB", allocated>>20, len(text)>>10)
	}
}

func TestALongRecordTakesLittleMoreMemoryThanTheLimit(t *testing.T) {
	lower(t, &maxRecord, 4<<20)
	record := `{"text":"` + strings.Repeat("a", 4*maxRecord) + `"}`

	for name, text := range map[string]string{"x.jsonl": record, "x.json": "[" + record + "]"} {
		path := file(t, name, text)

		var errs []error
		allocated := allocatedBy(func() { _, errs = readRecords(t, job.Dataset{Path: path}) })

		if len(errs) != 1 || !errors.Is(errs[0], errLimit) || allocated > 3*uint64(maxRecord) {
			t.Errorf("%s: errors %v after %d MiB; want one about the limit within 12 MiB", name, errs, allocated>>20)
		}
	}
}

func TestALargerBombIsRefusedAsEarly(t *testing.T) {
	lowerBudget(t)
	part := string(compress(t, "x.gz", []byte(`{"text":"`+strings.Repeat("a", 100_000)+"\"}\n")))

	recordsRead := func(parts int) int {
		got, errs := readRecords(t, job.Dataset{Path: file(t, "x.jsonl.gz", strings.Repeat(part, parts))})
		if len(errs) != 1 || !strings.Contains(errs[0].Error(), "raise max_expanded_gb") {
			t.Fatalf("errors %v; want one that names the budget", errs)
		}
		return len(got)
	}

	if small, large := recordsRead(1000), recordsRead(10_000); large != small {
		t.Errorf("%d records of the larger file were read, and %d of the smaller", large, small)
	}
}
