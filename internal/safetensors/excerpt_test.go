package safetensors

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
)

func TestAnExcerptHasOnlyTheValuesThatWereFetched(t *testing.T) {
	var whole bytes.Buffer
	tensors := []Tensor{
		{Name: "a", Shape: []int{4, 2}, Data: []float32{0, 1, 2, 3, 4, 5, 6, 7}},
		{Name: "b", Shape: []int{4, 2}, Data: []float32{8, 9, 10, 11, 12, 13, 14, 15}},
	}
	if err := Write(&whole, BF16, tensors); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	size, _ := HeaderSize(whole.Bytes())
	excerpt := Excerpt{Size: int64(whole.Len()), Parts: []Part{{Data: whole.Bytes()[:size]}}}
	open := func() *Dir {
		if err := excerpt.Write(filepath.Join(dir, SingleFile)); err != nil {
			t.Fatal(err)
		}
		d, err := OpenDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}

	d := open()
	if len(d.Tensors()) != 2 || MissingBytes(dir) != excerpt.Size {
		t.Fatalf("the tensors are %v, and %d bytes are missing", d.Tensors(), MissingBytes(dir))
	}

	_, sameErr := d.Same("a", "b")
	for name, err := range map[string]error{
		"Float32":   d.Float32("a", make([]float32, 8)),
		"Row":       d.Row("a", 0, make([]float32, 2)),
		"Same":      sameErr,
		"WriteEach": WriteEach(io.Discard, []Info{d.Tensors()[0].Verbatim()}, nil),
	} {
		if _, ok := errors.AsType[*MissingError](err); !ok {
			t.Errorf("%s: %v", name, err)
		}
	}

	rows := []int{3, 0, 2, 3}
	_, err := d.Rows("b", rows)
	missing, ok := errors.AsType[*MissingError](err)
	if !ok || !slices.Equal(missing.Spans, []Span{{Offset: size + 16, Size: 4}, {Offset: size + 24, Size: 8}}) {
		t.Fatalf("Rows: %+v", err)
	}

	for _, span := range missing.Spans {
		excerpt.Parts = append(excerpt.Parts, Part{Offset: span.Offset, Data: whole.Bytes()[span.Offset:][:span.Size]})
	}
	got, err := open().Rows("b", rows)
	if want := [][]float32{{14, 15}, {8, 9}, {12, 13}, {14, 15}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the rows are %v, %v; want %v", got, err, want)
	}
}

func FuzzExcerpt(f *testing.F) {
	f.Add(file(`{"a":{"dtype":"F32","shape":[1,1],"data_offsets":[0,4]}}`, ""), int64(68), int64(64), []byte("1234"))

	f.Fuzz(func(_ *testing.T, header []byte, size, offset int64, data []byte) {
		e := Excerpt{Size: size, Parts: []Part{{Data: header}, {Offset: offset, Data: data}}}
		tensors, err := e.tensors("x")
		if err != nil {
			return
		}

		d := &Dir{tensors: tensors}
		if d.index() == nil {
			for _, t := range tensors {
				_, _ = d.Rows(t.Name, []int{0})
			}
		}
	})
}
