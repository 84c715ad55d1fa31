package records

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"carillon/job"
)

// fuzzRecords reads data as a file of that name. It must not panic, errors must name the
// file, and the number of records must be limited.
func fuzzRecords(t *testing.T, name string, data []byte, d job.Dataset) []Record {
	maxRecord = 1 << 16
	f := &File{Name: name, isWanted: func() bool { return true }, budget: &budget{}}
	reader, closer, err := newRowReader(f, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), d)
	if err != nil {
		checkNamesFile(t, name, err)
		return nil
	}
	defer closer.Close()

	var list []Record
	for range 2*len(data) + 1<<16 { // A compressed file may have more records than bytes.
		r, err := reader.next()
		switch {
		case err == io.EOF:
			return list
		case err != nil:
			checkNamesFile(t, name, err)
			if _, ok := errors.AsType[*Error](err); !ok {
				return list
			}
		default:
			list = append(list, r)
		}
	}
	return list
}

func checkNamesFile(t *testing.T, name string, err error) {
	isUnexpectedPanic := strings.Contains(err.Error(), "runtime error") && !strings.HasSuffix(name, "parquet")
	if !strings.HasPrefix(err.Error(), name) || isUnexpectedPanic {
		t.Errorf("err = %v; want one that names %s", err, name)
	}
}

// checkUTF8 checks that every string is UTF-8.
func checkUTF8(t *testing.T, v any) {
	switch v := v.(type) {
	case string:
		if !utf8.ValidString(v) {
			t.Errorf("%q is not UTF-8", v)
		}
	case []any:
		for _, x := range v {
			checkUTF8(t, x)
		}
	case map[string]any:
		for key, x := range v {
			checkUTF8(t, key)
			checkUTF8(t, x)
		}
	}
}

func FuzzJSONDocument(f *testing.F) {
	fuzzFormat(f, "x.json", "{\n\"a\":{\"b\":[{\"c\":1},2]}}", `{"data":[{"paragraphs":[{"qas":[{"question":"q","answers":[{}]}]}]}]}`)
}

func FuzzLabeledLines(f *testing.F) {
	fuzzFormat(f, "x.txt", strings.Repeat("a b@c\nd e@f\n", 5), strings.Repeat("__label__a __label__b c d\nEF:g h i\n", 5))
}

func fuzzFormat(f *testing.F, name string, seeds ...string) {
	full := maxRecord
	f.Cleanup(func() { maxRecord = full })

	for _, s := range seeds {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		for _, r := range fuzzRecords(t, name, data, job.Dataset{}) {
			checkUTF8(t, r.Fields)
		}
	})
}

func FuzzJSONLines(f *testing.F) {
	fuzzFormat(f, "x.jsonl", string(inFormat(f, ".jsonl", tenRecords)), "{\"a\":[1,null]}\r\n\n{", "[]", `{"a":"\ud83d\ude42\udc00"}`,
		"\xEF\xBB\xBF{}\xff")
}

func FuzzJSONArray(f *testing.F) {
	fuzzFormat(f, "x.json", string(inFormat(f, ".json", tenRecords)), `[{"a":"]\"}"},[1],2,"x" ]`, "[", "[]x", " {}\n{}", `[{]},{"a":1}]`)
}

func FuzzCSV(f *testing.F) {
	fuzzFormat(f, "x.csv", string(inFormat(f, ".csv", tenRecords)), "a,b\n\"1\r\n\"\"\",2\n3", "a\n\"", "a,a", "\xEF\xBB\xBF\"a\"\n\xff",
		"sep=;\n;a;;\n0;1,5;;\n;;;", "\xff\xfea\x00,\x00b\x00")
}

func FuzzTSV(f *testing.F) {
	fuzzFormat(f, "x.tsv", string(inFormat(f, ".tsv", tenRecords)), "a\tb\r\n\"1\t2\n\n3", "a\ta", "\t\n\xff\t")
}

func FuzzFileWithoutExtension(f *testing.F) {
	fuzzFormat(f, "x", "a\tb\n1\t2\n", strings.Repeat("a||b\n", 5), strings.Repeat("caf\xe9;1\r", 5))
}

func FuzzXLSX(f *testing.F) {
	f.Add(`<row r="1"><c r="A1" t="inlineStr"><is><t>a</t></is></c></row><row r="3"><c r="B3" s="1"><v>4.5</v></c><c ` +
		`t="b"><v>1</v></c></row>`)
	f.Add(`<row r="9999999999"><c r="XFD1" t="s"><v>-1</v></c></row>`)
	f.Fuzz(func(t *testing.T, rows string) {
		for _, r := range fuzzRecords(t, "x.xlsx", workbookWithXML(t, rows), job.Dataset{}) {
			checkUTF8(t, r.Fields)
		}
	})
}

func FuzzText(f *testing.F) {
	f.Add([]byte("one\n\ntwo"), uint16(20000))
	f.Add([]byte("\n"), uint16(50000))

	f.Fuzz(func(t *testing.T, data []byte, times uint16) {
		data = bytes.Repeat(data, 1+int(times)/(1+len(data)))
		var text []byte
		for _, r := range fuzzRecords(t, "x.txt", data, job.Dataset{DsType: "text"}) {
			text = append(text, r.Fields["text"].(string)...)
		}

		isPlainText := utf8.Valid(data) && !bytes.Contains(data, []byte{0}) && len(data) < 1<<16
		want := regexp.MustCompile(`\r*\n|\r`).ReplaceAll(data, []byte("\n"))
		if text != nil && isPlainText && !bytes.HasSuffix(want, text) {
			t.Errorf("%d bytes of text from %d", len(text), len(data))
		}
	})
}

func FuzzParquet(f *testing.F) {
	fuzzFormat(f, "x.parquet", string(inFormat(f, ".parquet", tenRecords[:3])), "PAR1PAR1")
}

func FuzzDecompress(f *testing.F) {
	for _, name := range []string{"x.jsonl.gz", "x.jsonl.zst"} {
		f.Add(name == "x.jsonl.gz", compress(f, name, inFormat(f, ".jsonl", tenRecords)))
		f.Add(name == "x.jsonl.gz", compress(f, name, nil))
	}

	full := maxRecord
	f.Cleanup(func() { maxRecord = full })

	f.Fuzz(func(t *testing.T, gz bool, data []byte) {
		name := "x.jsonl.zst"
		if gz {
			name = "x.jsonl.gz"
		}
		fuzzRecords(t, name, data, job.Dataset{})
	})
}
