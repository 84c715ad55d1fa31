package records

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"carillon/job"
)

// arrowStream returns a stream with a batch for each JSON array of rows.
func arrowStream(t testing.TB, fields []arrow.Field, batches ...string) string {
	schema := arrow.NewSchema(fields, nil)

	var b bytes.Buffer
	w := ipc.NewWriter(&b, ipc.WithSchema(schema), ipc.WithDictionaryDeltas(true))
	for _, rows := range batches {
		batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(rows))
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Write(batch); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestArrowDictionariesMayChange(t *testing.T) {
	words := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int8, ValueType: arrow.BinaryTypes.String}
	stream := arrowStream(t, []arrow.Field{{Name: "text", Type: words}},
		`[{"text": "a"}]`, `[]`, `[{"text": "a"}, {"text": "b"}]`, `[{"text": "c"}]`)

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.bin", stream), DsType: "arrow"})
	texts := ""
	for _, r := range got {
		texts += Text(r.Fields["text"])
	}
	if errs != nil || texts != "aabc" || got[3].From != "x.bin, row 4" {
		t.Errorf("got %v, errors %v; want a, a, b and c", got, errs)
	}
}

// The limit is for the batches that are in memory together, and not for their sum.
func TestArrowBatchesLeaveTheMemory(t *testing.T) {
	lower(t, &maxBatch, 0)

	var b bytes.Buffer
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	texts.Append(strings.Repeat("a", 5000))
	schema := arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String}}, nil)
	batch := array.NewRecordBatch(schema, []arrow.Array{texts.NewArray()}, 1)

	w := ipc.NewWriter(&b, ipc.WithSchema(schema), ipc.WithZstd())
	for range 100 {
		if err := w.Write(batch); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	if got, errs := readRecords(t, job.Dataset{Path: file(t, "x.arrow", b.String())}); errs != nil || len(got) != 100 {
		t.Errorf("%d records, errors %v; want 100", len(got), errs)
	}
}

func TestArrowErrors(t *testing.T) {
	stream := string(columnarBytes(t, "types.arrow"))
	feather := string(columnarBytes(t, "types-lz4.feather"))

	text := arrow.Field{Name: "text", Type: arrow.BinaryTypes.String}
	deep := text
	for range 70 {
		deep.Type = arrow.ListOf(deep.Type)
	}

	for _, tt := range []struct{ data, want string }{
		{data: "", want: "x.arrow: empty"},
		{data: "a,b\n1,2", want: "x.arrow: not an Arrow file: it starts with 61 2c 62 0a 31 2c, expected ARROW1 or ff ff ff ff"},
		{data: "FEA1\x00\x00\x00\x00", want: "x.arrow: version 1 of Feather is not supported"},
		{data: "ARROW1", want: "x.arrow: incomplete: the file of 6 bytes does not end with an index and ARROW1"},
		{data: feather[:len(feather)-1], want: "does not end with an index and ARROW1"},
		{data: stream[:len(stream)-20], want: "does not end with a whole Arrow message"},
		{data: stream[:len(stream)-8], want: "does not end with the end mark of an Arrow stream"},
		{data: stream + stream, want: "bytes follow the end of the Arrow stream"},
		{data: arrowStream(t, []arrow.Field{text, text}), want: `x.arrow: the column "text" appears twice`},
		{data: arrowStream(t, []arrow.Field{deep}), want: "x.arrow: lists and objects are nested more than 64 deep, the limit"},
		{data: arrowStream(t, []arrow.Field{{Name: "\xff", Type: text.Type}}), want: `the name of the column "\xff" is not UTF-8`},
		{
			data: arrowStream(t, []arrow.Field{{Name: "age", Type: arrow.FixedWidthTypes.MonthInterval}}),
			want: `x.arrow: field "age" has the Arrow type month_interval, which is not supported`,
		},
		{
			data: strings.Replace(arrowStream(t, []arrow.Field{text}, `[{"text": "GOOD"}]`), "GOOD", "GO\xffD", 1),
			want: `x.arrow, row 1: field "text" is not UTF-8`,
		},
	} {
		got, errs := readRecords(t, job.Dataset{Path: file(t, "x.arrow", tt.data)})
		if got != nil || len(errs) != 1 || !strings.Contains(errs[0].Error(), tt.want) {
			t.Errorf("%d records, errors %v; want only %s", len(got), errs, tt.want)
		}
	}
}

// readDamaged reads data as a file of that name. It must not panic, and each error must name the file. It returns the number of records
// before the first error that ends the reading, and that error.
func readDamaged(t *testing.T, name string, data []byte) (n int, _ error) {
	f := &File{Name: name, isWanted: func() bool { return true }, budget: &budget{}}
	reader, closer, err := newRowReader(f, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), job.Dataset{})
	if err == nil {
		defer closer.Close()
	}

	for ; err == nil; n++ {
		var r Record
		r, err = reader.next()
		if err == io.EOF {
			return n, nil
		}

		if _, isBadRecord := errors.AsType[*Error](err); isBadRecord {
			err = nil
		}
		checkUTF8(t, withMaps(r.object()))
	}

	if !strings.HasPrefix(err.Error(), name) {
		t.Errorf("err = %v; want one that names %s", err, name)
	}
	return n, err
}

// A changed byte may make any length in a file huge.
func TestDamagedColumnarFilesNeedLittleMemory(t *testing.T) {
	const mostBytes = 50e6
	lower(t, &minBudget, 10e6)
	lower(t, &maxValues, 10_000)

	for name, step := range map[string]int{"json-type.arrow": 1, "types.arrow": 5, "types-lz4.feather": 13, "json-all.parquet": 3} {
		whole := columnarBytes(t, name)

		refused := 0
		for at := 0; at < len(whole); at += step {
			data := bytes.Clone(whole)
			data[at] ^= 0x55

			allocated := allocatedBy(func() {
				if _, err := readDamaged(t, name, data); err != nil {
					refused++
				}
			})
			if allocated > mostBytes {
				t.Fatalf("%s, byte %d: %d bytes were allocated", name, at, allocated)
			}
		}

		if refused == 0 {
			t.Errorf("%s: no change was noticed", name)
		}
	}
}

func TestAnArrowFileThatIsCutIsAnError(t *testing.T) {
	for _, name := range []string{"json-type.arrow", "types-lz4.feather"} {
		whole := columnarBytes(t, name)
		for length := range whole {
			if n, err := readDamaged(t, name, whole[:length]); n > 0 || err == nil {
				t.Fatalf("%d bytes of %s give %d records and the error %v; want only an error", length, name, n, err)
			}
		}
	}
}

func FuzzArrow(f *testing.F) {
	for _, name := range []string{"json-type.arrow", "types.arrow", "types-zstd.arrow", "types-lz4.feather"} {
		f.Add(columnarBytes(f, name))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		lower(t, &minBudget, 10e6)
		lower(t, &maxValues, 10_000)
		readDamaged(t, "x.arrow", data)
	})
}
