package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"

	"carillon/data/ordered"
	"carillon/job"
)

// fromParquet writes rows to a Parquet file and reads them back.
func fromParquet[T any](t *testing.T, schema []T, options ...parquet.WriterOption) ([]Record, []error) {
	t.Helper()

	var b bytes.Buffer
	if err := parquet.Write(&b, schema, options...); err != nil {
		t.Fatal(err)
	}

	return readRecords(t, job.Dataset{Path: file(t, "x.parquet", b.String())})
}

func allFields(list []Record) []map[string]any {
	var all []map[string]any
	for _, r := range list {
		fields := map[string]any{}
		for name, value := range r.Fields {
			fields[name] = withMaps(value)
		}
		all = append(all, fields)
	}
	return all
}

// withMaps replaces the objects in a value by maps, which are easier to compare.
func withMaps(value any) any {
	switch v := value.(type) {
	case ordered.Object:
		fields := v.Map()
		for name, inner := range fields {
			fields[name] = withMaps(inner)
		}
		return fields
	case []any:
		for i := range v {
			v[i] = withMaps(v[i])
		}
	}
	return value
}

func TestParquetConversations(t *testing.T) {
	type message struct {
		Role    string  `parquet:"role"`
		Content *string `parquet:"content,optional"`
	}
	type conversation struct {
		Messages []message         `parquet:"messages,list"`
		Tags     []string          `parquet:"tags"` // repeated, without a list around it
		Source   *string           `parquet:"source,optional"`
		More     map[string]string `parquet:"more"`
	}

	text := func(s string) *string { return &s }
	got, errs := fromParquet(t, []conversation{
		{[]message{{"user", text("hi")}, {"assistant", text("ho")}}, []string{"a", "b"}, text("web"), map[string]string{"k": "v"}},
		{nil, nil, nil, nil},
		{[]message{{"user", nil}}, []string{""}, text(""), nil},
	})

	want := []map[string]any{
		{"messages": []any{map[string]any{"role": "user", "content": "hi"}, map[string]any{"role": "assistant", "content": "ho"}},
			"tags": []any{"a", "b"}, "source": "web", "more": map[string]any{"k": "v"}},
		{"messages": []any{}, "tags": []any{}, "source": nil, "more": map[string]any{}},
		{"messages": []any{map[string]any{"role": "user", "content": nil}}, "tags": []any{""}, "source": "", "more": map[string]any{}},
	}
	if errs != nil || !reflect.DeepEqual(allFields(got), want) {
		t.Errorf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
	if got[2].From != "x.parquet, row 3" {
		t.Errorf("the last row is from %q", got[2].From)
	}
}

func TestParquetNestedLists(t *testing.T) {
	type pairs struct {
		History [][]string `parquet:"history,list"`
	}

	got, errs := fromParquet(t, []pairs{{[][]string{{"q", "a"}, {}, {"r"}}}, {[][]string{}}})
	want := []map[string]any{
		{"history": []any{[]any{"q", "a"}, []any{}, []any{"r"}}},
		{"history": []any{}},
	}
	if errs != nil || !reflect.DeepEqual(allFields(got), want) {
		t.Errorf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
}

// Values of a map can be groups and lists, too.
func TestParquetNestedMaps(t *testing.T) {
	type entry struct {
		Tags []string `parquet:"tags"`
	}
	type entries struct {
		More map[string]entry `parquet:"more"`
	}

	got, errs := fromParquet(t, []entries{{map[string]entry{"a": {[]string{"x"}}, "b": {}}}})
	want := map[string]any{"a": map[string]any{"tags": []any{"x"}}, "b": map[string]any{"tags": []any{}}}
	if errs != nil || len(got) != 1 || !reflect.DeepEqual(withMaps(got[0].Fields["more"]), any(want)) {
		t.Errorf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
}

// unwrappedList is a list as Parquet's Java library writes it: without a group around each
// element.
type unwrappedList struct{ parquet.Group }

func (unwrappedList) Type() parquet.Type { return parquet.List(parquet.String()).Type() }

func TestParquetListsWithoutWrapper(t *testing.T) {
	schema := parquet.NewSchema("x", parquet.Group{
		"tags":  unwrappedList{parquet.Group{"array": parquet.Repeated(parquet.String())}},
		"turns": unwrappedList{parquet.Group{"array": parquet.Repeated(parquet.Group{"role": parquet.String(), "text": parquet.String()})}},
	})
	value := func(s string, column, repetition int) parquet.Value {
		return parquet.ValueOf(s).Level(repetition, 1, column)
	}

	var b bytes.Buffer
	w := parquet.NewWriter(&b, schema)
	_, err := w.WriteRows([]parquet.Row{
		{value("a", 0, 0), value("b", 0, 1), value("user", 1, 0), value("hi", 2, 0)},
		{value("a", 0, 0), value("user", 1, 0), value("hi", 2, 0), value("ho", 2, 1)}, // broken: a text without a role
	})
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.parquet", b.String())})
	want := map[string]any{"tags": []any{"a", "b"}, "turns": []any{map[string]any{"role": "user", "text": "hi"}}}
	if len(got) != 1 || !reflect.DeepEqual(allFields(got)[0], want) {
		t.Errorf("got %v; want %v", allFields(got), want)
	}
	if len(errs) != 1 || errs[0].Error() != "x.parquet, row 2: broken Parquet: the columns of the row do not match" {
		t.Errorf("errors %v; want one for row 2", errs)
	}
}

func TestParquetValues(t *testing.T) {
	type values struct {
		Bool   bool     `parquet:"bool"`
		Small  int8     `parquet:"small"`
		Int    int64    `parquet:"int"`
		Uint   uint32   `parquet:"uint"`
		Large  uint64   `parquet:"large"`
		Single float32  `parquet:"single"`
		Double float64  `parquet:"double"`
		Price  int64    `parquet:"price,decimal(2:18)"`
		Cents  [4]byte  `parquet:"cents,decimal(3:9)"`
		ID     [16]byte `parquet:"id,uuid"`
		Enum   string   `parquet:"enum,enum"`
		JSON   string   `parquet:"json,json"`
		Image  []byte   `parquet:"image"`
		ASCII  []byte   `parquet:"ascii"`
		Often  string   `parquet:"often,dict"`
	}

	v := values{true, -3, -1 << 60, math.MaxUint32, math.MaxUint64, 0.1, 1e300, -12345, [4]byte{0xFF, 0xFF, 0xFF, 0xFE},
		[16]byte{15: 1}, "one", `{"a":1}`, []byte{0xFF, 0xD8}, []byte("text"), "word"}
	got, errs := fromParquet(t, []values{v})

	want := map[string]any{
		"bool": true, "small": json.Number("-3"), "int": json.Number("-1152921504606846976"), "uint": json.Number("4294967295"),
		"large": json.Number("18446744073709551615"), "single": json.Number("0.1"), "double": json.Number("1e+300"),
		"price": json.Number("-123.45"), "cents": json.Number("-0.002"), "id": "00000000000000000000000000000001",
		"enum": "one", "json": map[string]any{"a": json.Number("1")}, "image": []byte{0xFF, 0xD8}, "ascii": "text", "often": "word",
	}
	if errs != nil || len(got) != 1 || !reflect.DeepEqual(allFields(got)[0], want) {
		t.Errorf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
}

func TestParquetTimes(t *testing.T) {
	type times struct {
		Milli int64            `parquet:"milli,timestamp(millisecond)"`
		Micro int64            `parquet:"micro,timestamp(microsecond)"`
		Nano  int64            `parquet:"nano,timestamp(nanosecond)"`
		Time  int32            `parquet:"time,time(millisecond)"`
		Spark deprecated.Int96 `parquet:"spark"`
	}

	got, errs := fromParquet(t, []times{{-1500, 1704164645000000, 1704164645000000001, 3723000, deprecated.Int96{1e9, 0, 2460312}}})
	want := map[string]any{
		"milli": "1969-12-31 23:59:58.5", "micro": "2024-01-02 03:04:05", "nano": "2024-01-02 03:04:05.000000001", "time": "01:02:03",
		"spark": "2024-01-02 00:00:01",
	}
	if errs != nil || len(got) != 1 || !reflect.DeepEqual(got[0].Fields, want) {
		t.Errorf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
}

func TestParquetNamesOfClasses(t *testing.T) {
	type labeled struct {
		Label int   `parquet:"label"`
		Tags  []int `parquet:"tags,list"`
		Old   []int `parquet:"old,list"`
		Index int   `parquet:"__index_level_0__"`
	}

	const tags = `{"_type": "ClassLabel", "names": ["O", "B-PER"]}`
	got, errs := fromParquet(t, []labeled{{1, []int{1, 0}, []int{1}, 7}, {-1, nil, nil, 9}}, parquet.KeyValueMetadata("huggingface",
		`{"info": {"features": {"label": {"_type": "ClassLabel", "names": ["pos", "neg"]}, "tags": {"_type": "List", "feature": `+tags+
			`}, "old": [`+tags+`]}}}`))

	want := []map[string]any{
		{"label": "neg", "tags": []any{"B-PER", "O"}, "old": []any{"B-PER"}, "index": json.Number("7")},
		{"label": nil, "tags": []any{}, "old": []any{}, "index": json.Number("9")},
	}
	if errs != nil || !reflect.DeepEqual(allFields(got), want) {
		t.Fatalf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
	if !reflect.DeepEqual(got[0].Classes("label"), []string{"pos", "neg"}) ||
		!reflect.DeepEqual(fieldNames(got), []string{"label", "tags", "old", "index"}) || len(Notes(FilesOf(got))) != 4 {
		t.Errorf("classes %q, columns %q, notes %q", got[0].Classes("label"), fieldNames(got), Notes(FilesOf(got)))
	}
}

func TestParquetBadRows(t *testing.T) {
	type values struct {
		Text   string  `parquet:"text"`
		Double float64 `parquet:"double"`
	}

	got, errs := fromParquet(t, []values{{"a\xff", 1}, {"b", math.NaN()}, {"c", math.Inf(-1)}, {"d", 1}})
	want := []string{`x.parquet, row 1: field "text" is not UTF-8`, `x.parquet, row 3: field "double" is -Inf, expected a number`}
	if len(got) != 2 || len(errs) != 2 || got[0].Fields["double"] != nil {
		t.Fatalf("got %v, errors %v", got, errs)
	}

	for i, err := range errs {
		if _, ok := err.(*Error); !ok || err.Error() != want[i] {
			t.Errorf("err = %v; want the *Error %s", err, want[i])
		}
	}
}

// The files of testdata/parquet hold the same rows.
func TestParquetFromOtherPrograms(t *testing.T) {
	number := func(s string) any { return json.Number(s) }
	message := func(role, content string) any { return map[string]any{"role": role, "content": content} }

	want := []map[string]any{
		{"messages": []any{message("user", "hi, é 🙂"), message("assistant", "ho")}, "label": number("1"), "score": number("4.5"),
			"tags": []any{"a", nil, "b"}, "meta": map[string]any{"lang": "de", "n": number("3")}, "when": "2024-01-02",
			"price": number("1.25"), "big": "xxxxx", "cat": "p", "map": map[string]any{"k": "v"}},
		{"messages": []any{}, "label": nil, "score": nil, "tags": []any{}, "meta": nil, "when": nil,
			"price": nil, "big": nil, "cat": "q", "map": map[string]any{}},
		{
			"messages": nil, "label": number("-2"), "score": number("0.1"), "tags": nil, "meta": map[string]any{"lang": nil, "n": nil},
			"when":  "2024-01-02",
			"price": number("-3.00"), "big": "y", "cat": "p", "map": nil,
		},
	}

	for _, name := range []string{"arrow", "arrow-old", "arrow-delta", "duckdb", "polars"} {
		got, errs := readRecords(t, job.Dataset{Path: filepath.Join("testdata", "parquet", name+".parquet")})
		if name == "polars" { // Polars has no map type.
			for i := range got {
				got[i].Fields["map"] = want[i]["map"]
			}
		}
		if errs != nil || !reflect.DeepEqual(allFields(got), want) {
			t.Errorf("%s: got %v, errors %v; want %v", name, allFields(got), errs, want)
		}
	}
}

// The reader supports all codecs, both page versions, and row groups of any size.
func TestParquetPages(t *testing.T) {
	var records []record
	for range 50 {
		records = append(records, tenRecords...)
	}

	for _, options := range [][]parquet.WriterOption{
		{parquet.Compression(&parquet.Snappy)}, {parquet.Compression(&parquet.Gzip)}, {parquet.Compression(&parquet.Zstd)},
		{parquet.Compression(&parquet.Brotli)}, {parquet.Compression(&parquet.Lz4Raw)}, {parquet.Compression(&parquet.Uncompressed)},
		{parquet.DataPageVersion(1)}, {parquet.DataPageVersion(2)}, {parquet.PageBufferSize(128)},
		{parquet.MaxRowsPerRowGroup(7)}, {parquet.MaxRowsPerRowGroup(64), parquet.PageBufferSize(100)},
	} {
		got, errs := fromParquet(t, records, options...)
		if errs != nil || len(got) != len(records) {
			t.Fatalf("%d records, errors %v; want %d", len(got), errs, len(records))
		}

		for i, r := range records {
			if want := map[string]any{"text": r.Text, "label": r.Label}; !reflect.DeepEqual(got[i].Fields, want) {
				t.Fatalf("row %d is %v, want %v", i, got[i].Fields, want)
			}
		}
	}
}

func TestBrokenParquet(t *testing.T) {
	full := maxRecord
	defer func() { maxRecord = full }()

	whole := inFormat(t, ".parquet", tenRecords)
	for at := range whole {
		data := bytes.Clone(whole)
		data[at] ^= 0x55
		for _, r := range fuzzRecords(t, "x.parquet", data, job.Dataset{}) {
			checkUTF8(t, r.Fields)
		}
	}
}
