package upgrade

import (
	"archive/tar"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// formats are the stored formats that have a version.
var formats = []struct {
	name     string
	source   string // the file with the constant
	constant string // the constant with the newest version
	files    string // a regular expression for the names of the files that have the format
	before   string // a regular expression for the text before the version in such a file
}{
	{"HEAD", "checkpoint/manifest.go", "Version", `/HEAD$`, `^\{"version":`},
	{"a manifest", "checkpoint/manifest.go", "Version", `/manifest-\w+\.json$`, `^\{"version":`},
	{"a state", "checkpoint/state.go", "stateVersion", `/manifest-\w+\.json$`, `"state_version":`},
	{"a spec", "job/encode.go", "specVersion", `/manifest-\w+\.json$`, `"spec":\{"version":`},
	{"a hold", "checkpoint/inputs/record.go", "version", `/holds/\w+$`, `^\{"version":`},
	{"a gap", "checkpoint/gaps.go", "gapVersion", `/gaps/`, `^\{"version":`},
	{"the list of a shard's chunks", "checkpoint/shards/shards.go", "version", `/shards/\w+\.json$`, `^\{"version":`},
	{"a shard", "shard/format.go", "withDatasets", `\.shard$`, ""},
	{"run.json", "run/run.go", "version", `/run\.json$`, `^\{\s*"version": `},
	{"carillon.json", "export/metadata.go", "metadataVersion", `/carillon\.json$`, `"version": ?`},
	{"verify.json", "internal/exportdir/record.go", "RecordVersion", `/verify\.json$`, `"version": ?`},
	{"feature.json", "model/feature/classifier.go", "format", `/feature\.json$`, `"format": ?`},
	{"the ledger", "cluster/ledger/entry.go", "Version", `/_ledger/.*\.json$`, `"state":\{"version":`},
	{"a job's identity", "job/recipe/identity.go", "IdentityFormat", `^identity_format$`, `^`},
}

// If this fails, run test/upgrade/write with the last commit that has the earlier version, and convert that version where it is read.
func TestEachFormatHasAnExampleOfItsPreviousVersion(t *testing.T) {
	examples := storedFiles(t)

	for _, f := range formats {
		source, err := os.ReadFile(filepath.Join("..", "..", f.source))
		if err != nil {
			t.Fatal(err)
		}
		current, ok := numberAfter(`(?m)^\s*(?:const )?`+f.constant+` += `, source)
		if !ok {
			t.Errorf("%s has no constant %s", f.source, f.constant)
			continue
		}

		var stored []int
		for _, file := range examples {
			if !regexp.MustCompile(f.files).MatchString(file.name) {
				continue
			}

			if f.before == "" {
				stored = append(stored, int(binary.LittleEndian.Uint32(file.content[len("CARSHARD"):])))
			} else if version, ok := numberAfter(f.before, file.content); ok {
				stored = append(stored, version)
			}
		}

		slices.Sort(stored)
		if current > 1 && !slices.Contains(stored, current) && !slices.Contains(stored, current-1) {
			t.Errorf("%s has version %d, and testdata has only the versions %v", f.name, current, slices.Compact(stored))
		}
	}
}

func numberAfter(pattern string, text []byte) (n int, ok bool) {
	match := regexp.MustCompile(pattern + `(\d+)`).FindSubmatch(text)
	if match == nil {
		return 0, false
	}

	n, err := strconv.Atoi(string(match[1]))
	return n, err == nil
}

type storedFile struct {
	name    string
	content []byte
}

// storedFiles returns the beginning of each file that any commit has stored.
func storedFiles(t *testing.T) (files []storedFile) {
	archives, _ := filepath.Glob("testdata/*/*.tar.gz")
	for _, archive := range archives {
		files = append(files, filesIn(t, archive)...)
	}

	identities, _ := filepath.Glob("testdata/*/identity_format")
	for _, path := range identities {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, storedFile{name: filepath.Base(path), content: content})
	}
	return files
}

func filesIn(t *testing.T, archive string) (files []storedFile) {
	const enough = 16 << 10

	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	unpacked, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}

	for entries := tar.NewReader(unpacked); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}

		content, err := io.ReadAll(io.LimitReader(entries, enough))
		if err != nil {
			t.Fatal(err)
		}
		if len(content) > 0 { // A hard link has none.
			files = append(files, storedFile{name: header.Name, content: content})
		}
	}
}
