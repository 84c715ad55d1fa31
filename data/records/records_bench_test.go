package records

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"carillon/internal/hub"
	"carillon/job"
)

// BenchmarkRead measures MB per second, of the decompressed file.
func BenchmarkRead(b *testing.B) {
	var records []record
	for size := 0; size < 8<<20; size += 400 {
		records = append(records, record{strings.Repeat("some words, as they come ", 16), "label"})
	}

	for _, name := range []string{"x.jsonl", "x.jsonl.gz", "x.jsonl.zst", "x.json", "x.csv", "x.tsv", "x.parquet", "x.txt"} {
		b.Run(name, func(b *testing.B) {
			data := benchFile(b, Extension(name), records)
			path := filepath.Join(b.TempDir(), name)
			if err := os.WriteFile(path, compress(b, name, data), 0o644); err != nil {
				b.Fatal(err)
			}

			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				for _, err := range Read(b.Context(), hub.New(io.Discard), job.Dataset{Path: path}) {
					if err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

// benchFile writes records in the format of an extension. Parquet files are uncompressed,
// with large row groups as usual.
func benchFile(b *testing.B, ending string, records []record) []byte {
	switch ending {
	case ".txt":
		return inFormat(b, ".tsv", records)
	case ".parquet":
		var data bytes.Buffer
		if err := parquet.Write(&data, records); err != nil {
			b.Fatal(err)
		}
		return data.Bytes()
	}
	return inFormat(b, ending, records)
}
