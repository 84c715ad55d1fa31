package gguf

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// splitModel writes a model as one file and in three parts, as gguf-split does: the first has the values, and no tensors.
func splitModel(t *testing.T) (whole string, parts []string) {
	dir, out := makeModel(t, "qwen3", "qwen2", nil), t.TempDir()
	whole, parts = filepath.Join(out, "whole.gguf"), Parts(filepath.Join(out, "m-00001-of-00003.gguf"))
	var m metadata
	must(0, write(&m, dir, whole, Options{Weights: "f16"}))
	s := source{file: must(open(whole))}
	defer s.Close()
	var all []outgoing
	for _, x := range s.tensors {
		all = append(all, outgoing{name: x.name, shape: x.shape, kind: x.kind})
	}
	for i, tensors := range [][]outgoing{nil, all[:5], all[5:]} {
		m.add("split.no", i)
		m.add("split.count", 3)
		m.add("split.tensors.count", len(all))
		var b bytes.Buffer
		must(0, writeFile(&b, m, tensors, func(o outgoing, x []float32) ([]float32, error) {
			from, _ := s.find(o.name)
			return x, s.read(from, x)
		}))
		must(0, os.WriteFile(parts[i], b.Bytes(), 0o644))
		m = metadata{}
	}
	return whole, parts
}

func unpacked(t *testing.T, path string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "out")
	if _, err := Unpack(path, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAnyPartStandsForTheWholeFile(t *testing.T) {
	whole, parts := splitModel(t)
	want := unpacked(t, whole)
	for _, part := range []string{parts[0], parts[2]} {
		got := unpacked(t, part)
		for _, e := range must(os.ReadDir(want)) {
			if !bytes.Equal(must(os.ReadFile(filepath.Join(got, e.Name()))), must(os.ReadFile(filepath.Join(want, e.Name())))) {
				t.Errorf("%s: %s differs from that of the whole file", part, e.Name())
			}
		}
	}
}

func TestPartsThatDoNotFit(t *testing.T) {
	_, parts := splitModel(t)
	refused := func(path, want string) {
		t.Helper()
		if _, err := Unpack(path, filepath.Join(t.TempDir(), "out")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v; want %q", err, want)
		}
	}
	renamed := filepath.Join(t.TempDir(), "model.gguf")
	must(0, os.WriteFile(renamed, must(os.ReadFile(parts[0])), 0o644))
	refused(renamed, "is part 1 of 3, and its name says 1 of 1; expected the names that llama-gguf-split gives, such as NAME-00001-of-00003.gguf")

	var m metadata
	m.add("split.no", 2)
	m.add("split.count", 3)
	var empty bytes.Buffer
	must(0, writeFile(&empty, m, nil, nil))
	must(0, os.WriteFile(parts[2], empty.Bytes(), 0o644))
	refused(parts[0], "its parts have 5 tensors")
	must(0, os.Rename(parts[1], parts[2]))
	refused(parts[0], parts[1]+": part 2 of 3 is missing")
}

// Each form in which transformers keeps chat templates reaches the file, and comes back.
func TestEveryFormOfChatTemplate(t *testing.T) {
	list := []namedTemplate{{"tool use", "T"}, {"default", "D"}}
	for name, tt := range map[string]struct {
		inConfig any
		files    map[string]string
		want     string
	}{
		"none":                  {nil, nil, "map[]"},
		"a text":                {"D", nil, "map[default:D]"},
		"a list":                {list, nil, "map[default:D tool_use:T]"},
		"a list, no default":    {list[:1], nil, "map[tool_use:T]"},
		"a file replaces them":  {list, map[string]string{templateFile: "F"}, "map[default:F]"},
		"a folder of templates": {nil, map[string]string{templateFile: "F", TemplatesDir + "/rag.jinja": "R"}, "map[default:F rag:R]"},
	} {
		dir, path := makeModel(t, "qwen3", "qwen2", nil), filepath.Join(t.TempDir(), "m.gguf")
		must(0, writeJSON(dir, "tokenizer_config.json", object{"chat_template": tt.inConfig}))
		for file, text := range tt.files {
			must(0, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o755))
			must(0, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
		}
		must(Write(dir, path, Options{Weights: "f16"}))
		if got := fmt.Sprint(templatesIn(path)); got != tt.want {
			t.Errorf("%s: the file has %s; want %s", name, got, tt.want)
		}
		must(Write(unpacked(t, path), path, Options{Weights: "f16"}))
		if got := fmt.Sprint(templatesIn(path)); got != tt.want {
			t.Errorf("%s: unpacked and written again, the file has %s; want %s", name, got, tt.want)
		}
	}
}

// templatesIn returns the chat templates that a file lists.
func templatesIn(path string) map[string]any {
	f, all := must(open(path)), map[string]any{}
	defer f.Close()
	if text, ok := f.values["tokenizer.chat_template"]; ok {
		all["default"] = text
	}
	names, _ := f.values["tokenizer.chat_templates"].([]string)
	for _, name := range names {
		all[name] = f.values["tokenizer.chat_template."+name]
	}
	return all
}

// llama.cpp adds a space after every special token, or never.
func TestSpaceBeforeTheFirstWordOnly(t *testing.T) {
	for _, tt := range []struct {
		scheme             string
		chat, space, noted bool
	}{{"always", true, true, false}, {"never", false, false, false}, {"first", false, true, true}, {"first", true, false, true}} {
		dir, path := makeModel(t, "llama", "llama3", nil), filepath.Join(t.TempDir(), "m.gguf")
		must(0, writeJSON(dir, "tokenizer.json", object{"pre_tokenizer": object{"type": "Metaspace", "prepend_scheme": tt.scheme}, "model": object{"type": "BPE", "byte_fallback": true}}))
		note := must(Write(dir, path, Options{Weights: "f16", Chat: tt.chat}))
		f := must(open(path))
		if space := f.values["tokenizer.ggml.add_space_prefix"]; space != tt.space || (note != "") != tt.noted {
			t.Errorf("%+v: space %v, note %q", tt, space, note)
		}
		must(0, f.Close())
	}
}
