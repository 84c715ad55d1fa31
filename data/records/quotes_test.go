package records

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"carillon/job"
)

func TestQuotesAreCheckedAsTheLibraryReadsThem(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`(a|é|,|"|""|\n|,"|",){0,12}`).Draw(t, "text")

		r := csv.NewReader(strings.NewReader(text))
		r.FieldsPerRecord = -1
		_, want := r.ReadAll()

		if got := isStrictCSV(textOf(text), ",", doubleQuote); got != (want == nil) {
			t.Fatalf("%q is strict: %v, but encoding/csv says %v", text, got, want)
		}
	})
}

func TestLimitsOfATable(t *testing.T) {
	full := maxRecord
	t.Cleanup(func() { maxRecord = full })
	maxRecord = 1 << 20

	long := strings.Repeat("ab c", maxRecord/4+1)
	const rows = 1100
	lines := strings.Repeat(long[:1000]+",c\n", rows)
	wide := func(delimiter string) string { return strings.Repeat("x"+delimiter, maxColumns) + "x\n" }

	for _, tt := range []struct{ name, text, want string }{
		{"x.csv", "a,b\n" + long + ",x\n", "x.csv:2: the line is longer than 1 MiB"},
		{"x.csv", "a,b\r" + long + ",x\r", "x.csv:2: the line is longer than 1 MiB"},
		{"x.csv", long, "x.csv:1: the line is longer than 1 MiB"},
		{"x.tsv", "a\tb\n" + long, "x.tsv:2: the line is longer than 1 MiB"},
		{"x.txt", "a\n" + long, "x.txt:2: the line is longer than 1 MiB"},
		{"x.csv", "a,b\nx,\"" + lines + "\"\n", "x.csv:2: the record is longer than 1 MiB"},
		{"x.csv", "a,b\nx,y\nx,\"" + lines, "x.csv:3: the record is longer than 1 MiB"},
		{"x.csv", wide(","), "x.csv:1: there are more than 100000 columns"},
		{"x.csv", "a,b\n\"x\"," + wide(","), "x.csv:2: there are more than 100000 columns"},
		{"x.csv", "a,b\n" + strings.Repeat("\"\n\",", maxColumns+1), "x.csv:2: there are more than 100000 columns"},
		{"x.tsv", "a\tb\n" + wide("\t"), "x.tsv:2: there are more than 100000 columns"},
	} {
		_, errs := readRecords(t, job.Dataset{Path: file(t, tt.name, tt.text)})
		if len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), tt.want) || !errors.Is(errs[0], errLimit) {
			t.Errorf("%.20q: errors %.200v; want %s", tt.text, errs, tt.want)
		}
	}

	// These only resemble the inputs above.
	for _, tt := range []struct {
		name, text string
		records    int
	}{
		{"x.csv", "a,b\nx,\"" + strings.Repeat(",", 2*maxColumns) + "\"\n", 1},
		{"x.csv", "a,b\n'tis,x\n" + lines, 1 + rows},
		{"x.tsv", "a\tb\n\"open\tx\n" + strings.ReplaceAll(lines, ",", "\t"), 1 + rows},
		{"x.csv", strings.ReplaceAll("a,b\n"+lines, "\n", "\r"), rows},
	} {
		if got, errs := readRecords(t, job.Dataset{Path: file(t, tt.name, tt.text)}); len(got) != tt.records || errs != nil {
			t.Errorf("%.20q: %d records, errors %.200v; want %d", tt.text, len(got), errs, tt.records)
		}
	}
}

func TestLinesOfAnyLength(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var want []string
		sizes := rapid.SampledFrom([]int{0, 1, 4094, 4095, 4096, bufferSize - 1, bufferSize, 3 * bufferSize})
		for i, size := range rapid.SliceOfN(sizes, 1, 6).Draw(t, "sizes") {
			want = append(want, strings.Repeat(fmt.Sprint(i), size)+"\n")
		}
		want = append(want, strings.Repeat("x", 1+sizes.Draw(t, "last")))

		ending := rapid.SampledFrom([]string{"\n", "\r\n", "\r"}).Draw(t, "ending")
		content := strings.ReplaceAll(strings.Join(want, ""), "\n", ending)

		f := &File{}
		text := textOfFile(f, io.NewSectionReader(strings.NewReader(content), 0, int64(len(content))))
		if got := slices.Collect(text.lines); !slices.Equal(got, want) || f.readErr != nil {
			t.Fatalf("%d lines from %d, error %v", len(got), len(want), f.readErr)
		}
	})
}

func TestWidestTable(t *testing.T) {
	names := make([]string, maxColumns)
	for i := range maxColumns / 2 {
		names[i] = fmt.Sprint("c", i)
	}
	text := strings.Join(names, ";") + "\n" + strings.Repeat("1;", maxColumns-1) + "2\nshort\n"

	got, errs := readRecords(t, job.Dataset{Path: file(t, "x.csv", text)})
	if len(got) != 1 || len(got[0].Fields) != maxColumns || got[0].Fields["column100000"] != "2" {
		t.Fatalf("%d records, errors %.200v", len(got), errs)
	}
	if len(errs) != 1 || len(errs[0].Error()) > 1000 || len(got[0].File.Notes) > 2 {
		t.Errorf("errors %.1100v, and %d notes; want one short error, and few notes", errs, len(got[0].File.Notes))
	}
}
