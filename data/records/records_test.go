package records

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"

	"carillon/internal/hub"
	"carillon/job"
)

// record is a row of the test data.
type record struct {
	Text  string `json:"text" parquet:"text"`
	Label string `json:"label" parquet:"label"`
}

// tenRecords are records that a format could read wrongly.
var tenRecords = []record{
	{"plain", "a"}, {"with, a comma", "b"}, {`with "quotes"`, "a"}, {"é, 日本, 🙂", "b"}, {"", "empty"},
	{" spaces around ", "a"}, {`back\slash \n`, "b"}, {"'single'", "a"}, {"<tag> & more", "b"}, {"12", "3"},
}

// compress compresses data as the name's extension says.
func compress(t testing.TB, name string, data []byte) []byte {
	t.Helper()

	var b bytes.Buffer
	switch filepath.Ext(name) {
	case ".gz":
		w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // The level is valid.
		if _, err := w.Write(data); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	case ".zst":
		w, err := zstd.NewWriter(&b)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(data); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	default:
		return data
	}

	return b.Bytes()
}

// inFormat writes records in the format of an extension.
func inFormat(t testing.TB, ending string, records []record) []byte {
	t.Helper()

	var b bytes.Buffer
	var err error
	switch ending {
	case ".jsonl", ".ndjson":
		for _, r := range records {
			line, _ := json.Marshal(r)
			fmt.Fprintf(&b, "%s\n", line)
		}
	case ".json":
		var data []byte
		data, err = json.MarshalIndent(records, "", "  ")
		b.Write(data)
	case ".csv":
		w := csv.NewWriter(&b)
		err = w.Write([]string{"text", "label"})
		for _, r := range records {
			err = w.Write([]string{r.Text, r.Label})
		}
		w.Flush()
	case ".tsv":
		fmt.Fprint(&b, "text\tlabel\n")
		for _, r := range records {
			fmt.Fprintf(&b, "%s\t%s\n", r.Text, r.Label)
		}
	case ".parquet":
		err = parquet.Write(&b, records, parquet.MaxRowsPerRowGroup(4))
	default:
		t.Fatalf("no format %s", ending)
	}
	if err != nil {
		t.Fatal(err)
	}

	return b.Bytes()
}

// file writes a file and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// readRecords returns the records of a dataset, and all errors.
func readRecords(t testing.TB, d job.Dataset) (list []Record, errs []error) {
	t.Helper()
	for r, err := range Read(t.Context(), hub.New(io.Discard), d) {
		if err != nil {
			errs = append(errs, err)
			continue
		}
		list = append(list, r)
	}
	return list, errs
}

func TestAllFormatsAndCompressions(t *testing.T) {
	for _, ending := range []string{".jsonl", ".ndjson", ".json", ".csv", ".tsv", ".parquet"} {
		for _, compression := range []string{"", ".gz", ".zst"} {
			for _, variant := range []string{"", "Windows", "mark"} {
				name := "data" + ending + compression
				t.Run(name+variant, func(t *testing.T) {
					data := inFormat(t, ending, tenRecords)
					switch {
					case variant != "" && ending == ".parquet":
						t.Skip("not a text format")
					case variant == "Windows":
						data = bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n"))
					case variant == "mark":
						data = append([]byte("\xEF\xBB\xBF"), data...)
					}

					got, errs := readRecords(t, job.Dataset{Path: file(t, name, string(compress(t, name, data)))})
					if errs != nil || len(got) != len(tenRecords) {
						t.Fatalf("%d records, errors %v; want %d", len(got), errs, len(tenRecords))
					}

					seen := map[string]bool{}
					for i, r := range tenRecords {
						if want := map[string]any{"text": r.Text, "label": r.Label}; !reflect.DeepEqual(got[i].Fields, want) {
							t.Errorf("record %d is %v, want %v", i, got[i].Fields, want)
						}
						if seen[got[i].From] || !strings.HasPrefix(got[i].From, name) {
							t.Errorf("record %d is from %q, want the file and a different place", i, got[i].From)
						}
						seen[got[i].From] = true
					}
				})
			}
		}
	}
}

// Concatenated gzip or zstd files are one file.
func TestConcatenatedCompressedFiles(t *testing.T) {
	for _, name := range []string{"x.jsonl.gz", "x.jsonl.zst"} {
		var data []byte
		for i := range 3 {
			data = append(data, compress(t, name, inFormat(t, ".jsonl", tenRecords[3*i:3*i+3]))...)
		}
		got, errs := readRecords(t, job.Dataset{Path: file(t, name, string(data))})
		if errs != nil || len(got) != 9 || got[8].Fields["text"] != tenRecords[8].Text || got[8].From != name+":9" {
			t.Errorf("%s: %v, errors %v; want the first 9 records", name, got, errs)
		}
	}
}

func TestPlacesOfRecords(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"x.jsonl", "{\"a\":1}\n\n{\"a\":2}", "x.jsonl:1 x.jsonl:3"},
		{"x.json", "\n{\"a\":1}\n{\"a\":2}", "x.json:2 x.json:3"},
		{"x.json", "[{\"a\":1},\n\n{\"a\":\n2}]", "x.json, element 1 (line 1) x.json, element 2 (line 3)"},
		{"x.csv", "a\n\"1\n2\"\n3\n", "x.csv:2 x.csv:4"},
		{"x.tsv", "a\tb\n1\t2\n\n3\t4", "x.tsv:2 x.tsv:4"},
	} {
		got, errs := readRecords(t, job.Dataset{Path: file(t, tt.name, tt.text)})

		var places []string
		for _, r := range got {
			places = append(places, r.From)
		}
		if places := strings.Join(places, " "); errs != nil || places != tt.want {
			t.Errorf("%q: %s, errors %v; want %s", tt.text, places, errs, tt.want)
		}
	}
}

func TestValuesOfRecords(t *testing.T) {
	number := func(s string) any { return json.Number(s) }
	for _, tt := range []struct {
		name, text string
		d          job.Dataset
		want       map[string]any
	}{
		{"x.jsonl", `{"n":1.50,"big":12345678901234567890,"b":true,"z":null,"l":[1,{"a":"b"}],"s":"\ud83d\ude42\\ud83d"}`, job.Dataset{},
			map[string]any{
				"n": number("1.50"), "big": number("12345678901234567890"), "b": true, "z": nil,
				"l": []any{number("1"), map[string]any{"a": "b"}}, "s": `🙂\ud83d`,
			}},
		{"x.json", `[{"a":"]}\"{[","b":[[],{}]}]`, job.Dataset{}, map[string]any{"a": `]}"{[`, "b": []any{[]any{}, map[string]any{}}}},
		{"x.csv", "a,b\n\"1,\n\"\"2\"\"\",\n", job.Dataset{}, map[string]any{"a": "1,\n\"2\"", "b": ""}},
		{"x.csv", "1,2\n", job.Dataset{Columns: []string{"a", "b"}}, map[string]any{"a": "1", "b": "2"}},
		{"x.tsv", "\"1\t'2\"\n", job.Dataset{Columns: []string{"a", "b"}}, map[string]any{"a": `"1`, "b": `'2"`}},
		{"x.dat", "a\n1\n", job.Dataset{DsType: "csv"}, map[string]any{"a": "1"}},
		{"x.csv", `{"a":1}`, job.Dataset{DsType: "jsonl"}, map[string]any{"a": number("1")}},
		{"x.jsonl", `[{"a":1}]`, job.Dataset{DsType: "json"}, map[string]any{"a": number("1")}},
		{"x.md", "one\ntwo", job.Dataset{}, map[string]any{"text": "one\ntwo"}},
		{"x", "one", job.Dataset{}, map[string]any{"text": "one"}},
		{"x.jsonl", "one", job.Dataset{DsType: "text"}, map[string]any{"text": "one"}},
	} {
		tt.d.Path = file(t, tt.name, tt.text)
		got, errs := readRecords(t, tt.d)
		if errs != nil || len(got) != 1 || !reflect.DeepEqual(allFields(got)[0], tt.want) {
			t.Errorf("%s %q: %v, errors %v; want %v", tt.name, tt.text, got, errs, tt.want)
		}
	}
}

func TestTextWithWindowsLineEndingsHasChunks(t *testing.T) {
	const paragraph = "The bell rang twice.\r\n\r\n"
	text := strings.Repeat(paragraph, 5*minTextChunk/2/len(paragraph))

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.txt", text), DsType: "text"})
	if errs != nil || len(got) != 3 {
		t.Errorf("%d chunks, errors %v; want 3", len(got), errs)
	}
}

// The reader's buffer must not influence where a text is cut.
func TestTextChunks(t *testing.T) {
	var b strings.Builder
	for i := range 20000 {
		fmt.Fprintf(&b, "line %d\n", i)
		if i%7 == 6 {
			b.WriteString("\n")
		}
	}
	text := b.String()

	var want []string
	for rest := text; rest != ""; {
		n := len(rest)
		if n > minTextChunk {
			if at := strings.Index(rest[minTextChunk:], "\nline"); at >= 0 {
				n = minTextChunk + at + 1
			}
		}
		want = append(want, rest[:n])
		rest = rest[n:]
	}

	for _, name := range []string{"x.txt", "x.txt.gz", "x.zst"} {
		got, errs := readRecords(t, job.Dataset{Path: file(t, name, string(compress(t, name, []byte(text))))})
		if errs != nil || len(got) != len(want) {
			t.Fatalf("%s: %d chunks, errors %v; want %d", name, len(got), errs, len(want))
		}

		for i, r := range got {
			if r.Fields["text"] != want[i] || r.Continued != (i < len(want)-1) || r.From != fmt.Sprintf("%s, chunk %d", name, i+1) {
				t.Errorf("%s: chunk %d is %d bytes long, continued %v, from %q; want %d bytes",
					name, i, len(r.Fields["text"].(string)), r.Continued, r.From, len(want[i]))
			}
		}
	}
}
