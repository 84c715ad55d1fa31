package model

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
)

// publishedFile is the header of a published checkpoint, without its numbers.
type publishedFile struct {
	Config json.RawMessage
	Files  []string
	Index  json.RawMessage
	Layout []struct {
		Order string
		Pad   int
	} `json:"published"`
	Counts  struct{ Tensors, Elements, Parameters int }
	Copies  map[string]string
	Ignore  []struct{ Names string }
	Classes map[string]struct {
		Used   int
		Unused []string
		New    []string
		Copies []string
	}
	Tensors map[string]struct {
		DType string
		Shape []int
		File  int
	}
}

var widths = map[string]int{"F32": 4, "BF16": 2, "I64": 8}

// The test writes sparse files that have the headers and sizes of published checkpoints. Every
// tensor must be a parameter, a copy, or known to be unused.
func TestPublishedCheckpointsMatchByNameAndShape(t *testing.T) {
	testtool.Long(t)
	paths, err := filepath.Glob("testdata/headers/*.json")
	if err != nil || len(paths) != 13 {
		t.Fatalf("%d headers of published files (%v), want 13", len(paths), err)
	}

	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json"), func(t *testing.T) {
			var h publishedFile
			if err := json.Unmarshal([]byte(readFile(t, path)), &h); err != nil {
				t.Fatal(err)
			}
			m, err := open(backendtest.Go(t).Compute(), h.write(t), Options{})
			if err != nil {
				t.Fatal(err)
			}

			h.checkTensors(t, m)
			for class := range h.Classes {
				h.checkClass(t, m, class)
			}
		})
	}
}

// write writes the checkpoint as sparse files, and returns their directory.
func (h publishedFile) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	put := func(name string, data []byte, size int) {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, int64(len(data)+size)); err != nil {
			t.Fatal(err)
		}
	}

	fileOf := map[string]string{}
	for i, name := range h.Files {
		header, size := h.header(i, fileOf)
		put(name, header, size)
	}

	put("config.json", h.Config, 0)
	if len(h.Files) > 1 {
		index, err := json.Marshal(map[string]any{"metadata": map[string]any{}, "weight_map": fileOf})
		if err != nil {
			t.Fatal(err)
		}
		put(safetensors.IndexFile, index, 0)
	}
	return dir
}

// header returns a file's length and header, and the size of its numbers in bytes.
func (h publishedFile) header(file int, fileOf map[string]string) (header []byte, size int) {
	var names []string
	for name, x := range h.Tensors {
		if x.File == file {
			names = append(names, name)
			fileOf[name] = h.Files[file]
		}
	}
	slices.Sort(names)

	shuffle := func() {
		if h.Layout[file].Order == "random" { // neither by name nor by offset
			rand.New(rand.NewSource(1)).Shuffle(len(names), func(a, b int) { names[a], names[b] = names[b], names[a] })
		}
	}

	shuffle()
	entries := map[string]string{}
	for _, name := range names {
		x := h.Tensors[name]
		n := size + elements(x.Shape)*widths[x.DType]
		shape, _ := json.Marshal(x.Shape) // Integers always marshal.
		entries[name] = fmt.Sprintf(`%q:{"dtype":%q,"shape":%s,"data_offsets":[%d,%d]}`, name, x.DType, shape, size, n)
		size = n
	}

	shuffle()
	text := `{"__metadata__":{"format":"pt"}`
	for _, name := range names {
		text += "," + entries[name]
	}
	text += "}"
	for len(text)%h.Layout[file].Pad != 0 {
		text += " "
	}
	return append(binary.LittleEndian.AppendUint64(nil, uint64(len(text))), text...), size
}

// checkTensors compares how each tensor was classified.
func (h publishedFile) checkTensors(t *testing.T, m *Model) {
	t.Helper()
	files, err := safetensors.OpenDir(m.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()

	p, err := fileParamsOf(m.compute, m.arch)
	if err != nil {
		t.Fatal(err)
	}
	found, err := p.match(m.arch, files.Tensors())
	if err != nil {
		t.Fatal(err)
	}

	if n := len(found.tensors) + len(found.unused) + len(found.copies); n != h.Counts.Tensors || len(files.Tensors()) != n {
		t.Errorf("%d tensors are accounted for, want %d", n, h.Counts.Tensors)
	}

	for name := range h.Tensors {
		listed := slices.ContainsFunc(h.Ignore, func(i struct{ Names string }) bool {
			return regexp.MustCompile(i.Names).MatchString(name)
		})
		// Carillon does not use the next-sentence head either.
		if unused := found.unused[name]; (unused != "") != (listed || strings.HasPrefix(name, "cls.seq_relationship.")) {
			t.Errorf("%s: unused %q", name, unused)
		}
		if _, copied := found.copies[name]; copied != (h.Copies[name] != "") {
			t.Errorf("%s: taken for a copy: %v", name, copied)
		}
	}
}

// checkClass compares how many tensors of the file transformers' class uses.
func (h publishedFile) checkClass(t *testing.T, m *Model, class string) {
	t.Helper()
	want := h.Classes[class]
	var task task
	switch {
	case strings.HasSuffix(class, "ForSequenceClassification"):
		task = classifierTask(3, m.arch)
	case strings.HasSuffix(class, "LM") || strings.HasSuffix(class, "LMHeadModel") || class == "T5ForConditionalGeneration":
		task.name = languageTask(m.arch)
		task = task.forArchitecture(m.arch)
	default:
		return // unsupported: no head, another task, or an encoder of an encoder-decoder
	}

	o, err := outlineOf(m.compute, m.arch, noMethod{}, task)
	if err != nil {
		t.Fatal(err)
	}

	used := 0
	var missing []string
	for _, d := range o.decls {
		if m.has(d.Name) {
			used++
		} else {
			missing = append(missing, d.Name)
		}
	}

	if used != want.Used || !slices.Equal(missing, want.New) {
		t.Errorf("%s: %d tensors are used and %v are new, want %d and %v", class, used, missing, want.Used, want.New)
	}
}
