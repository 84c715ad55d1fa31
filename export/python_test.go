package export

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

// pythonEnv names a Python that has torch, transformers, peft, adapters and
// safetensors.
const pythonEnv = "CARILLON_PYTHON"

// PEFT and adapters open our directories, and compute the reference's logits. The test
// needs Python with those libraries.
func TestTheLibrariesOpenOurDirectories(t *testing.T) {
	const models = "../model/testdata"
	python := os.Getenv(pythonEnv)
	if python == "" {
		t.Skipf("set %s to a Python with torch, transformers, peft and adapters", pythonEnv)
	}

	configs, err := filepath.Glob("testdata/*/adapter_config.json")
	if err != nil || len(configs) == 0 {
		t.Fatalf("%d adapters, %v", len(configs), err)
	}

	var list []map[string]string
	for _, config := range configs {
		name := filepath.Base(filepath.Dir(config))
		out := filepath.Join(t.TempDir(), name)
		base, reference := caseOf(name)
		export := models + "/" + base
		info, tensors, err := Open(filepath.Dir(config))
		if err != nil {
			t.Error(err)
			continue
		}

		again, err := NewAdapterInfo(info.Settings, info.Base, export)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Adapter(out, again, tensors); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		cases := models + "/cases/" + base
		list = append(list, map[string]string{
			"dir": out, "model": export, "case": cases + "/" + reference + ".safetensors", "batch": cases + "/base.safetensors",
		})
	}

	text, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "list.json")
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}

	output, err := testtool.Command(t, python, "testdata/open.py", path).CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Error(err)
	}
}

// caseOf returns the model and the case of an adapter in testdata.
func caseOf(adapter string) (model, name string) {
	for _, model := range []string{"gpt2-cls", "bert-cls", "roberta-cls", "gpt2", "llama", "t5"} {
		kind, ok := strings.CutSuffix(adapter, "-"+model)
		if !ok {
			continue
		}
		if strings.HasSuffix(kind, "_bn") || kind == "cross" {
			kind = "adapter-" + kind
		}
		return model, kind
	}
	return "", adapter
}
