package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"carillon/data/ordered"
	"carillon/internal/hub"
	"carillon/job"
)

// columnarPath returns the path of a file that testdata/columnar/write.py has written.
func columnarPath(name string) string { return filepath.Join("testdata", "columnar", name) }

func columnarBytes(t testing.TB, name string) []byte {
	data, err := os.ReadFile(columnarPath(name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestParquetAndArrowGiveTheSameValues(t *testing.T) {
	type number = json.Number
	want := map[string]any{
		"bool": true, "int8": number("-3"), "int16": number("-300"), "int32": number("0"), "int64": number("-1152921504606846976"),
		"uint8": number("255"), "uint16": number("65535"), "uint32": number("4294967295"), "uint64": number("18446744073709551615"),
		"half": number("0.5"), "single": number("0.1"), "double": number("1e+300"),
		"decimal32": number("-0.002"), "decimal64": number("7"), "decimal128": number("-123.45"), "decimal256": number("1.50"),
		"date32": "2024-01-02", "date64": "1969-12-31", "time32": "01:02:03", "time64": "01:02:03.000004",
		"timestamp": "1969-12-31 23:59:58.5", "duration": number("60"),
		"string": "é 🙂", "large_string": "", "string_view": "more than twelve bytes", "dictionary": "word",
		"binary": []byte{0xFF, 0xD8}, "large_binary": "text", "fixed_binary": []byte("ab"), "uuid": "00000000000000000000000000000001",
		"null": nil, "list": []any{[]any{number("1"), nil}, []any{}, nil}, "large_list": []any{"a"},
		"fixed_list": []any{number("1"), number("2")},
		"struct":     ordered.Object{{Key: "z", Value: number("1")}, {Key: "a", MayBePadding: true}},
		"map":        ordered.Object{{Key: "k", Value: "v"}, {Key: "none"}},
	}

	paths := []string{file(t, "x.arrow.gz", string(compress(t, "x.gz", columnarBytes(t, "types.arrow"))))}
	for _, name := range []string{"types.parquet", "types.arrow", "types-zstd.arrow", "types-lz4.feather"} {
		paths = append(paths, columnarPath(name))
	}

	for _, path := range paths {
		got, errs := readRecords(t, job.Dataset{Path: path})
		if errs != nil || len(got) != 3 || len(got[0].Columns) != len(want) {
			t.Fatalf("%s: %d records, errors %v; want 3 with %d columns", path, len(got), errs, len(want))
		}

		for name, value := range want {
			column := []any{got[0].Fields[name], got[1].Fields[name], got[2].Fields[name]}
			if !reflect.DeepEqual(column, []any{value, nil, value}) {
				t.Errorf("%s: %s is %#v; want %#v around a null", path, name, column, value)
			}
		}
	}
}

// A JSON value is parsed once, however many parts of the file declare it. Only a struct's nulls may be padding.
func TestJSONValuesAreDecodedAtAnyDepth(t *testing.T) {
	want := []map[string]any{
		{
			"top":  "[1]",
			"list": []any{ordered.Object{{Key: "z"}, {Key: "a", Value: []any{json.Number("1.50")}}}, nil},
			"calls": []any{
				ordered.Object{{Key: "arguments", Value: ordered.Object{{Key: "owner"}}}, {Key: "id", MayBePadding: true}},
			},
			"plain": "{}",
		},
		{"top": nil, "list": nil, "calls": []any{ordered.Object{{Key: "arguments"}, {Key: "id", Value: "1"}}}, "plain": "1"},
	}

	for _, name := range []string{
		"json-type.parquet", "json-features.parquet", "json-schema.parquet", "json-all.parquet", "json-type.arrow", "json-features.arrow",
	} {
		got, errs := readRecords(t, job.Dataset{Path: columnarPath(name)})
		if len(got) != 2 || !reflect.DeepEqual([]map[string]any{got[0].Fields, got[1].Fields}, want) {
			t.Errorf("%s: got %v, errors %v; want %v", name, got, errs, want)
		}

		wantErr := name + `, row 2: field "top" has the type JSON: broken JSON`
		if _, isBadRecord := errors.AsType[*Error](errors.Join(errs...)); !isBadRecord || !strings.HasPrefix(errs[0].Error(), wantErr) {
			t.Errorf("%s: errors %v; want the *Error %s", name, errs, wantErr)
		}
	}
}

func TestChatsFromDatasetsAreThoseOfJSONLines(t *testing.T) {
	want, _ := readRecords(t, job.Dataset{Path: columnarPath("chats.jsonl")})

	for _, name := range []string{"chats.parquet", "saved", "saved/train", "saved/train/*"} {
		got, errs := readRecords(t, job.Dataset{Path: columnarPath(name)})
		if errs != nil || len(got) != 4 {
			t.Fatalf("%s: %d records, errors %v; want 4", name, len(got), errs)
		}

		for i := range got {
			if !reflect.DeepEqual(got[i].Fields, want[i].Fields) {
				t.Errorf("%s: got %v; want %v", got[i].From, got[i].Fields, want[i].Fields)
			}
		}
	}
}

func TestParquetChecksumsCoverDictionaries(t *testing.T) {
	whole := string(columnarBytes(t, "checksums.parquet"))
	if got, errs := readRecords(t, job.Dataset{Path: file(t, "x.parquet", whole)}); errs != nil || len(got) != 3 {
		t.Fatalf("%d records, errors %v; want 3", len(got), errs)
	}

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.parquet", strings.Replace(whole, "GOOD 2", "FLIP 2", 1))})
	if got != nil || len(errs) != 1 || !strings.Contains(errs[0].Error(), "checksum mismatch") {
		t.Errorf("got %v, errors %v; want only an error about the checksum", got, errs)
	}
}

func TestPaddedRowsAreRead(t *testing.T) {
	n := 0
	for r, err := range Read(t.Context(), hub.New(io.Discard), job.Dataset{Path: columnarPath("padded.parquet")}) {
		labels, _ := r.Fields["labels"].([]any)
		if err != nil || len(labels) != 4096 || labels[1] != json.Number("6") || labels[4095] != json.Number("-100") {
			t.Fatalf("row %d has %d labels: %v", n+1, len(labels), err)
		}
		n++
	}

	if n != 1000 {
		t.Errorf("%d rows; want 1000", n)
	}
}

// expectRefusal reads a file, and expects one error with a text, before mostMB megabytes have been allocated.
func expectRefusal(t *testing.T, path, want string, mostMB uint64) {
	t.Helper()

	var got []Record
	var errs []error
	allocated := allocatedBy(func() { got, errs = readRecords(t, job.Dataset{Path: path}) }) / 1e6

	if got != nil || len(errs) != 1 || !strings.Contains(errs[0].Error(), want) || strings.Contains(errs[0].Error(), "broken") {
		t.Errorf("%s: %d records, errors %v; want only an error with %q", path, len(got), errs, want)
	}
	if allocated > mostMB {
		t.Errorf("%s: %d MB were allocated; want at most %d", path, allocated, mostMB)
	}
}

func TestARowOfAHundredMillionValuesIsRefused(t *testing.T) {
	expectRefusal(t, columnarPath("long-list.parquet"), "row 1: the row has more than 10000000 values", 10)
	expectRefusal(t, columnarPath("long-list.arrow"), "row 1: the row has more than 10000000 values", 150) // the list has 100 MB
}

// Each file has a page or a batch of 65 MB.
func TestLargePagesAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	names := []string{"large-page.parquet", "large-batch.arrow"}
	for _, codec := range []string{"zstd", "snappy", "gzip", "brotli", "lz4"} {
		names = append(names, "prefixes-"+codec+".parquet")
	}

	t.Run("budget", func(t *testing.T) {
		lower(t, &minBudget, 30e6)
		for _, name := range names {
			expectRefusal(t, columnarPath(name), "raise max_expanded_gb", 20)
		}
	})

	t.Run("memory", func(t *testing.T) {
		lower(t, &maxBatch, 32<<20)
		for _, name := range names {
			expectRefusal(t, columnarPath(name), "a batch of rows expands by more than 32 MiB", 20)
		}
	})

	t.Run("default", func(t *testing.T) {
		for _, name := range names[:3] {
			if got, errs := readRecords(t, job.Dataset{Path: columnarPath(name)}); errs != nil || len(got) != 1000 {
				t.Errorf("%s: %d records, errors %v; want 1000", name, len(got), errs)
			}
		}
	})
}

func TestLimitsOfOneRow(t *testing.T) {
	t.Run("digits", func(t *testing.T) {
		var b bytes.Buffer
		w := parquet.NewWriter(&b, parquet.NewSchema("x", parquet.Group{"price": parquet.Decimal(1e8, 1e8, parquet.ByteArrayType)}))
		_, err := w.WriteRows([]parquet.Row{{parquet.ByteArrayValue([]byte{1}).Level(0, 0, 0)}})
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		expectRefusal(t, file(t, "x.parquet", b.String()), `row 1: field "price" is a decimal number of more than 1000 digits`, 10)
	})

	t.Run("values", func(t *testing.T) {
		lower(t, &maxValues, 20) // More are reached only with those inside JSON.
		for _, name := range []string{"chats.parquet", "saved"} {
			expectRefusal(t, columnarPath(name), "row 1: the row has more than 20 values", 10)
		}
	})

	t.Run("bytes", func(t *testing.T) {
		lower(t, &maxRecord, 100)
		for _, name := range []string{"chats.parquet", "saved"} {
			expectRefusal(t, columnarPath(name), "row 1: the row is longer than", 10)
		}
	})

	t.Run("nesting", func(t *testing.T) {
		node := parquet.String()
		for range maxNesting + 1 {
			node = parquet.Group{"a": node}
		}

		var b bytes.Buffer
		if err := parquet.NewWriter(&b, parquet.NewSchema("x", node)).Close(); err != nil {
			t.Fatal(err)
		}
		expectRefusal(t, file(t, "x.parquet", b.String()), "nested more than 100 deep", 10)
	})
}

// Unwanted rows are not decoded, and the others are the same as without skipping.
func TestUnwantedRowsAreSkipped(t *testing.T) {
	type numbered struct {
		N     int     `parquet:"n"`
		Lists [][]int `parquet:"lists,list"`
	}

	var rows []numbered
	for n := range 500 {
		rows = append(rows, numbered{N: n, Lists: [][]int{make([]int, n%150), {n}}[:n%3]})
	}

	var b bytes.Buffer
	if err := parquet.Write(&b, rows, parquet.MaxRowsPerRowGroup(70), parquet.PageBufferSize(300)); err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{file(t, "x.parquet", b.String()), columnarPath("types.arrow"), columnarPath("saved")} {
		all, errs := readRecords(t, job.Dataset{Path: path})
		files, err := Find(t.Context(), hub.New(io.Discard), job.Dataset{Path: path}, func(string, int, int) {})
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(err)
		}
		defer files.Close()

		for _, step := range []int{2, 11, 200} {
			i := 0
			isWanted := func() bool { return i%step == 1 }

			for r, err := range files.Records(t.Context(), isWanted) {
				var want map[string]any
				if isWanted() {
					want = all[i].Fields
				}
				if err != nil || !reflect.DeepEqual(r.Fields, want) {
					t.Fatalf("%s, every %d: record %d is %v, %v; want %v", path, step, i, r.Fields, err, want)
				}
				i++
			}

			if i != len(all) {
				t.Errorf("%s, every %d: %d records; want %d", path, step, i, len(all))
			}
		}
	}
}
