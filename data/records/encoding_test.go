package records

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"carillon/job"
)

func TestEncodings(t *testing.T) {
	for _, tt := range []struct{ name, encoding, text, want string }{
		{"x.csv", "", "\xef\xbb\xbfa\né\n", "a / é"},
		{"x.csv", "", "\xff\xfea\x00\n\x00\xe9\x00", "a / é"},
		{"x.csv", "", "\xfe\xff\x00a\x00\n\x00\xe9", "a / é"},
		{"x.csv", "latin-1", "\xef\xbb\xbfa\né\n", "a / é"},
		{"x.csv", "utf-16", "\xfe\xff\x00a\x00\n\x00\xe9", "a / é"},
		{"x.csv", "UTF_16_LE", "a\x00\n\x00\xe9\x00", "a / é"},
		{"x.csv", "latin-1", "a\n\xe9\n", "a / é"},
		{"x.csv", "ISO-8859-1", "a\n\xe9\n", "a / é"},
		{"x.csv", "US-ASCII", "a\né\n", "a / é"},
		{"x.csv", "cp1252", "a\n\x80\n", "a / €"},
		{"x.csv", "gbk", "a\n\xd6\xd0\n", "a / 中"},
		{"x.csv", "shift_jis", "a\n\x93\xfa\n", "a / 日"},
		{"x.jsonl", "windows-1251", "{\"a\":\"\xe4\xe0\"}", "a / да"},
		{"x.txt", "mac-roman", "caf\x8e", "text / café"},
		{"x.csv.gz", "latin-1", string(compress(t, "x.gz", []byte("a\n\xe9\n"))), "a / é"},
		{"x.csv.gz", "", string(compress(t, "x.gz", []byte("\xef\xbb\xbfa\né\n"))), "a / é"},
	} {
		checkRead(t, job.Dataset{Path: file(t, tt.name, tt.text), Encoding: tt.encoding}, tt.want)
	}
}

func TestNoEncodingIsGuessed(t *testing.T) {
	western := []string{"datasets.0.encoding=windows-1252"}
	utf16 := []string{"datasets.0.encoding=utf-16le", "datasets.0.encoding=utf-16be"}

	for _, tt := range []struct {
		path, encoding, want string
		changes              []string
	}{
		{file(t, "x.csv", "a\nx\ncaf\xe9\n"), "", "x.csv:3: not UTF-8 in column 1", western},
		{file(t, "x.tsv", "caf\xe9\tb\nx\ty\n"), "", "x.tsv:1: header line: not UTF-8", western},
		{file(t, "x.txt", "one\r\ncaf\xe9\r\n"), "", "x.txt:2: not UTF-8", western},
		{file(t, "x.csv", "a\ncaf\xe9\n"), "utf-8", "x.csv:2: not UTF-8", western},
		{file(t, "x.csv", "a\ncaf\xe9\n"), "ascii", "x.csv:2: not UTF-8", western},
		{tree(t, map[string]string{"a/1.txt": "x\ncaf\xe9", "b/1.txt": "y"}), "", "a/1.txt: not UTF-8 in line 2", western},
		{file(t, "x.csv", "a\x00\n\x00b\x00"), "", "x.csv:1: zero bytes", utf16},
		{file(t, "x.txt", "\x00a\x00\n\x00b"), "latin-1", "x.txt:1: zero bytes", utf16},
		{file(t, "x.csv", "a\nx\n\x9d\n"), "windows-1252", "x.csv:3: bytes that are not windows-1252", nil},
		{file(t, "x.jsonl", "{}\n{\"a\":\"\x93\"}\x93"), "shift_jis", "x.jsonl:2: bytes that are not shift_jis", nil},
		{file(t, "x.csv", "\xff\xfea\x00\n\x00b"), "", "x.csv:2: bytes that are not utf-16le", nil},
	} {
		_, errs := readRecords(t, job.Dataset{Path: tt.path, Encoding: tt.encoding})
		if len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), tt.want) || !strings.Contains(errs[0].Error(), "key encoding") {
			t.Errorf("errors %v; want %s, with the key", errs, tt.want)
			continue
		}

		var changes []string
		if fixable, ok := errors.AsType[*job.Fixable](errs[0]); ok {
			changes = fixable.Changes
		}
		if !slices.Equal(changes, tt.changes) {
			t.Errorf("%v suggests %q, want %q", errs[0], changes, tt.changes)
		}
	}
}
