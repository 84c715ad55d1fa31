package records

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"

	"carillon/internal/hub"
	"carillon/job"
)

// Each error names the file, the line and what would be right. Single bad records do not
// end the reading; other errors do.
func TestFileErrors(t *testing.T) {
	fine := `{"a":"b"}` + "\n"
	parquet := string(inFormat(t, ".parquet", tenRecords))
	incomplete := func(name, text string) string {
		data := compress(t, name, []byte(text))
		return string(data[:len(data)-5])
	}

	for _, tt := range []struct {
		name, text string
		badRow     bool // the error is an *Error, and the reading continues
		want       string
	}{
		{"x.jsonl", "", false, "x.jsonl: empty"},
		{"x.json", " \n", false, "x.json: empty"},
		{"x.csv", "\n\n", false, "x.csv: empty"},
		{"x.tsv", "\n", false, "x.tsv: empty"},
		{"x.parquet", "", false, "x.parquet: empty"},
		{"x.txt", "\xEF\xBB\xBF", false, "x.txt: empty"},
		{"x.txt", "", false, "x.txt: empty"},
		{"x.csv", fine + fine, false, "x.csv:1: this is JSON, not CSV: rename the file to .json, or set ds_type: json"},

		{
			"x.jsonl", strings.Repeat(fine, 48212) + `{"a":"b"` + "\n" + fine, true,
			`x.jsonl:48213: broken JSON: it stops in the middle, after byte 8: expected one JSON object per line`,
		},
		{
			"x.jsonl", `{"a":b}` + "\n" + fine, true,
			`x.jsonl:1: broken JSON at byte 6: invalid character 'b' at start of value: expected one JSON object per line`,
		},
		{
			"x.jsonl", `{"a":1}{"a":2}` + "\n" + fine, true,
			`x.jsonl:1: '{' after the end of the object, at byte 8: expected one JSON object per line`,
		},
		{
			"x.jsonl", `{"a":1} x  ` + "\n" + fine, true,
			`x.jsonl:1: 'x' after the end of the object, at byte 9: expected one JSON object per line`,
		},
		{"x.jsonl", `[1]` + "\n" + fine, true, `x.jsonl:1: a list instead of an object: expected one JSON object per line`},
		{"x.jsonl", `null` + "\n" + fine, true, `x.jsonl:1: null instead of an object: expected one JSON object per line`},
		{"x.jsonl", "{\"a\":\"\xff\"}\n" + fine, true, `x.jsonl:1: not UTF-8 at byte 7 of the line: expected UTF-8`},
		{
			"x.jsonl", `{"a":"\\\ud83dx"}` + "\n" + fine, true,
			"x.jsonl:1: broken JSON at byte 9: invalid surrogate pair `\\ud83dx\"}` in string: expected one JSON object per line",
		},
		{
			"x.jsonl", `{"a":"\ude42\ud83d"}` + "\n" + fine, true,
			"x.jsonl:1: broken JSON at byte 7: invalid surrogate pair `\\ude42\\ud83d` in string: expected one JSON object per line",
		},
		{"x.jsonl", "\xff\xfe\x00\x00{\x00\x00\x00", false, `x.jsonl:1: zero bytes (UTF-32, or not text): expected UTF-8`},
		{"x.csv", "\xfe\xff\x00a\x00\n\xd8\x00\x00b", false, `x.csv:2: bytes that are not utf-16be: expected UTF-8`},
		{
			"x.csv", "text\n\xcf\xf0\xe8\xe2\xe5\xf2\nfine\n", true,
			`x.csv:2: not UTF-8 in column 1: expected UTF-8, or the file's encoding`,
		},
		{"x.png", "\x89PNG\r\n\x1a\n\x00\x00", false, `x.png:1: not UTF-8`},
		{"x.csv", zipMagic, false, `x.csv:1: a zip file, perhaps of Excel: expected a name that ends in .xlsx`},

		{
			"x.json", "{\"a\":1\n" + fine, true,
			`x.json:1: broken JSON: it stops in the middle, after byte 6: expected an array of objects, or one object per line`,
		},
		{"x.json", "{\n\"a\":1", false, `x.json:1: broken JSON: it stops in the middle, after byte 7: expected one object, an array`},
		{"x.json", "{\n\"a\":\"\xff\"}", false, `x.json:2: not UTF-8`},
		{"x.json", `{"a":[{"b":1},2]}`, true, `x.json, element 2 of "a": the number 2 instead of an object`},
		{"x.json", `{"a":[{}],"b":[{}]}`, false, `x.json: several keys have a list of records: set field; such keys are "a", "b"`},
		{
			"x.json", "[\n{\"a\":1},\n{\"a\":\n2,},\n{\"a\":3}]", true,
			`x.json, element 2 (line 3): broken JSON at byte 8: invalid character ',' at start of value: ` +
				`expected an array of objects`,
		},
		{
			"x.json", `[{"a":1},"b,]",{"a":3}]`, true,
			`x.json, element 2 (line 1): a string instead of an object: expected an array of objects`,
		},
		{
			"x.json", `[{"a":1},12,{"a":3}]`, true,
			`x.json, element 2 (line 1): the number 12 instead of an object: expected an array of objects`,
		},
		{"x.json", "[{\"a\":\"\n\xff\"},{\"a\":3}]", true, `x.json, element 1 (line 1): not UTF-8 on line 2: expected UTF-8`},
		{"x.json", "[{\"a\":1}\n{\"a\":2}]", false, `x.json:2: broken JSON: '{' after element 1: expected a comma or the end of the array`},
		{"x.json", `[{},{"a":NaN,"a":2},{"a":3}]`, true, `x.json, element 2 (line 1): the key "a" appears twice: expected different keys`},
		{"x.json", `[{"a":1},{"a":[{"b":1,"b":2}]},{"a":3}]`, true, `x.json, element 2 (line 1): the key "a/0/b" appears twice`},
		{"x.json", `[{"a":1},]`, false, `x.json:1: broken JSON: ']' after a comma: expected an object`},
		{"x.json", "[{\"a\":1},\n{\"a\":\"2}]", false, `x.json:2: incomplete: the file ends inside element 2, which starts on line 2`},
		{"x.json", "[{\"a\":1}\n", false, `x.json:2: incomplete: the file ends inside the array, after element 1`},
		{"x.json", `[{"a":1}] {"a":2}`, false, `x.json:1: '{' after the end of the array`},

		{
			"x.csv", "a,b\n1,2\n\"3\"x,4\n", false,
			`x.csv:3: a stray quote at column 3: quote the whole cell and double the quotes inside it; ` +
				`if all quotes are text, set quotechar: none`,
		},
		{
			"x.csv", "a,b\n1 \"x\",2\n\"3\"x,4\n", false,
			`x.csv:3: a stray quote at column 3: quote the whole cell and double the quotes inside it; ` +
				`if all quotes are text, set quotechar: none`,
		},
		{
			"x.csv", "a,b\n1,\"2\n3,4\n5,6\n", false,
			`x.csv:4: an unclosed or misplaced quote in the record that starts on line 2, at column 5`,
		},
		{"x.csv", "a,b\n1\n3,4\n", true, `x.csv:2: 1 cell, expected 2 (a, b)`},
		{"x.csv", "a,b,\n1\n3,4,\n", true, `x.csv:2: 1 cell, expected 3 (a, b, and 1 without a name)`},
		{"x.csv", "a,b\n1,2,3\n3,4\n", true, `x.csv:2: 3 cells, expected 2 (a, b)`},
		{
			"x.csv", "a,b\n1,2\na,b\n3,4\n", true,
			`x.csv:3: the column names again; expected a record (set columns only for files without a header line)`,
		},
		{"x.csv", "a,b\n1,\"\n\xff\"\n3,é\n", true, `x.csv:2: not UTF-8 in column 2: expected UTF-8`},
		{"x.csv", "\n\na,b,a\n", false, `x.csv:3: columns 1 and 3 are both named "a": expected different names`},
		{"x.csv", "a,b,a\n", false, `x.csv:1: columns 1 and 3 are both named "a": expected different names`},
		{"x.csv", "\xff,é\n1,2", false, `x.csv:1: header line: not UTF-8 in column 1: expected UTF-8`},
		{"x.tsv", "a\tb\n1\n3\t4\n", true, `x.tsv:2: 1 cell, expected 2 (a, b)`},
		{"x.tsv", "a\ta\n", false, `x.tsv:1: columns 1 and 2 are both named "a": expected different names`},
		{"x.txt", "é\nb\xff\n", false, `x.txt:2: not UTF-8: expected UTF-8`},

		{"x.parquet", parquet[:len(parquet)-1], false, `x.parquet: incomplete: the file of `},
		{"x.parquet", "PAR1", false, `x.parquet: incomplete: the file of 4 bytes does not end with an index and PAR1`},
		{"x.parquet", "a,b\n1,2", false, `x.parquet: not a Parquet file: it starts with 61 2c 62 0a, expected PAR1`},
		{"x.parquet", "PARE" + parquet[4:], false, `x.parquet: encrypted Parquet files are not supported`},
		{"x.parquet", "PAR1" + strings.Repeat("\xff", 60) + "\x3c\x00\x00\x00PAR1", false, `x.parquet: broken Parquet: `},
		{"x.csv", "ARROW1\x00\x00", false, `x.csv:1: an Arrow file: expected a name that ends in .arrow, or ds_type: arrow`},
		{"x.csv", parquet, false, `x.csv:1: a Parquet file: expected a name that ends in .parquet, or ds_type: parquet`},

		{"x.jsonl", "version https://git-lfs.github.com/spec/v1\n", false, `x.jsonl: the file is a Git LFS pointer: run git lfs pull`},
		{"x.jsonl.gz", fine, false, `x.jsonl.gz: not compressed with gzip, as its extension says: it starts with 7b 22 61 22`},
		{
			"x.jsonl.zst", string(compress(t, "x.gz", []byte(fine))), false,
			`x.jsonl.zst: not compressed with zstd, as its extension says: it starts with 1f 8b 08 00`,
		},
		{
			"x.jsonl", string(compress(t, "x.gz", []byte(fine))), false,
			`x.jsonl: compressed with gzip: expected a name with that extension, x.jsonl.gz`,
		},
		{
			"x.txt", string(compress(t, "x.zst", []byte(fine))), false,
			`x.txt: compressed with zstd: expected a name with that extension, x.txt.zst`,
		},
		{"x.jsonl.gz", "", false, `x.jsonl.gz: empty: expected a gzip file`},
		{"x.jsonl.gz", string(compress(t, "x.gz", nil)), false, `x.jsonl.gz: empty`},
		{"x.jsonl.gz", incomplete("x.gz", fine), false, `x.jsonl.gz: incomplete: the gzip data stops in the middle (unexpected EOF)`},
		{"x.csv.zst", incomplete("x.zst", "a\n1\n"), false, `x.csv.zst: incomplete: the zstd data stops in the middle (unexpected EOF)`},
		{"x.json.gz", incomplete("x.gz", "[{}]"), false, `x.json.gz: incomplete: the gzip data stops in the middle (unexpected EOF)`},
		{"x.tsv.gz", incomplete("x.gz", "a\n1\n"), false, `x.tsv.gz: incomplete: the gzip data stops in the middle (unexpected EOF)`},
		{"x.txt.zst", incomplete("x.zst", "a\n1\n"), false, `x.txt.zst: incomplete: the zstd data stops in the middle (unexpected EOF)`},
		{
			"x.parquet.gz", incomplete("x.gz", parquet), false,
			`x.parquet.gz: incomplete: the gzip data stops in the middle (unexpected EOF)`,
		},
		{"x.jsonl.gz", "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff", false, `x.jsonl.gz: broken gzip data: flate: `},

		{"x.xlsx", "PK", false, `x.xlsx: not an Excel file that can be read`},
		{
			"x.xls", "PK", false,
			`x.xls: .xls files are not supported: expected .arrow, .csv, .feather, .json, .jsonl, .ndjson, .parquet, .text, .tsv, ` +
				`.txt, .xlsx, also with .gz or .zst; unpack or convert the file`,
		},
		{"x.tar.gz", "\x1f\x8b", false, `x.tar.gz: .tar files are not supported`},
	} {
		got, errs := readRecords(t, job.Dataset{Path: file(t, tt.name, tt.text)})

		var rowErr *Error
		switch {
		case len(errs) == 0 || !strings.HasPrefix(errs[0].Error(), tt.want):
			t.Errorf("%s %.60q: errors %v; want %s", tt.name, tt.text, errs, tt.want)
		case errors.As(errs[0], &rowErr) != tt.badRow:
			t.Errorf("%s %.60q: %v: rowError %v, want %v", tt.name, tt.text, errs[0], !tt.badRow, tt.badRow)
		case tt.badRow && len(got) == 0 && len(errs) == 1:
			t.Errorf("%s %.60q: no record is read after the bad one", tt.name, tt.text)
		case !tt.badRow && len(errs) != 1:
			t.Errorf("%s %.60q: errors %v after the one that ends the reading", tt.name, tt.text, errs[1:])
		}
	}
}

// bigFile writes a small zstd file. Decompressed, it holds a run of bytes longer than
// maxRecord between before and after.
func bigFile(t *testing.T, name, before, after string) string {
	t.Helper()

	var b bytes.Buffer
	w, err := zstd.NewWriter(&b)
	if err != nil {
		t.Fatal(err)
	}

	block := bytes.Repeat([]byte("a"), 1<<20)
	io.WriteString(w, before)
	for range maxRecord/len(block) + 1 {
		w.Write(block)
	}
	io.WriteString(w, after)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	return file(t, name, b.String())
}

func TestRecordsThatAreTooLong(t *testing.T) {
	full := maxRecord
	defer func() { maxRecord = full }()
	maxRecord = 2 << 20

	for _, tt := range []struct {
		name, before, after, want string
		records                   int
	}{
		{"x.jsonl.zst", `{"text":"`, "\"}\n{\"text\":\"b\"}\n", "x.jsonl.zst:1: the line is longer than 2 MiB, the limit", 1},
		{
			"x.json.zst", "[\n{\"text\":\"", `"},{"text":"b"}]`,
			"x.json.zst, element 1 (line 2): the element is longer than 2 MiB, the limit", 1,
		},
		{"x.txt.zst", "text\n\n", "\nb\n", "x.txt.zst:3: the line is longer than 2 MiB, the limit", 0},
	} {
		got, errs := readRecords(t, job.Dataset{Path: bigFile(t, tt.name, tt.before, tt.after)})
		if len(errs) != 1 || errs[0].Error() != tt.want || len(got) != tt.records {
			t.Errorf("%s: %d records, errors %v; want %d and %s", tt.name, len(got), errs, tt.records, tt.want)
		}
	}
}

// A small file that decompresses to a huge one ends with an error long before the memory is full.
func TestFilesThatGrowTooMuch(t *testing.T) {
	lowerBudget(t)

	row := `{"text":"` + strings.Repeat("a", 1<<12) + "\"}\n"
	rows := strings.Repeat(row, 1000)

	type record struct {
		Text string `parquet:",dict"`
	}
	var table bytes.Buffer
	w := parquet.NewGenericWriter[record](&table)
	if _, err := w.Write(slices.Repeat([]record{{strings.Repeat("a", 1<<12)}}, 5000)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	for name, data := range map[string]string{
		"x.jsonl.zst": string(compress(t, "x.zst", []byte(rows))),
		"x.jsonl.gz":  string(compress(t, "x.gz", []byte(rows))),
		"x.parquet":   table.String(),
	} {
		path := file(t, name, data)
		if got, errs := readRecords(t, job.Dataset{Path: path, MaxExpandedGB: 0.1}); errs != nil || len(got) < 1000 {
			t.Errorf("%s with a raised limit: %d records, errors %v", name, len(got), errs)
		}

		_, errs := readRecords(t, job.Dataset{Path: path})
		if len(errs) != 1 || !strings.Contains(errs[0].Error(), "the limit: if that is right, raise max_expanded_gb") {
			t.Errorf("%s of %d bytes: errors %v; want one that names the limit", name, len(data), errs)
		}
	}
}

func TestReadRowsStopsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	path := file(t, "x.jsonl", strings.Repeat("{}\n", 10))

	n := 0
	for _, err := range Read(ctx, hub.New(io.Discard), job.Dataset{Path: path}) {
		n++
		if n == 3 {
			cancel()
		}
		if n > 4 || (n == 4 && !errors.Is(err, context.Canceled)) {
			t.Fatalf("record %d after the context was canceled: err = %v", n, err)
		}
	}

	if n != 4 {
		t.Errorf("%d records, want 3 and the context's error", n)
	}
}

func TestALineThatIsNotAnObjectGetsItsFix(t *testing.T) {
	for line, fix := range map[string]string{
		`{'text': 'a'}`:      "not str(record)",
		`"{\"text\": 1}"`:    "encoded twice",
		`{"text": "a"},`:     "remove the comma",
		`{`:                  "without line breaks",
		`[{"role": "user"}]`: `{"messages": [...]}`,
		`[{"text": "a"}]`:    "ends in .json",
		`text,label`:         "ends in .csv",
	} {
		_, errs := readRecords(t, job.Dataset{Path: file(t, "x.jsonl", line+"\n")})
		if len(errs) == 0 || !strings.Contains(errs[0].Error(), fix) {
			t.Errorf("%s: errors %v; want %q", line, errs, fix)
		}
	}
}
