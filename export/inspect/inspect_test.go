package inspect

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/export"
	"carillon/job/tasks"
	"carillon/model"
)

const (
	adapters = "../testdata/"
	models   = "../../model/testdata/"
)

func open(t *testing.T, dir string) Report {
	t.Helper()
	r, err := Open(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestAdaptersAreDescribed(t *testing.T) {
	for _, tt := range []struct {
		dir, format, method string
		task                tasks.Task
		section             string
		numbers, tensors    int
	}{
		{"lora-gpt2", "PEFT", "lora", "causal_lm", `"target_modules":["c_attn"]`, 1024, 4},
		{"prefix-bert-cls", "PEFT", "prefix", "seq_cls", `"num_virtual_tokens":`, 0, 3},
		{"prompt-t5", "PEFT", "prompt", "seq2seq_lm", `"num_virtual_tokens":5`, 320, 1},
		{"ia3-gpt2", "PEFT", "ia3", "causal_lm", `"feedforward_modules":["`, 0, 0},
		{"double_seq_bn-bert-cls", "AdapterHub", "adapter", "seq_cls", `"architecture":"double_seq_bn"`, 2307, 18},
	} {
		r := open(t, adapters+tt.dir)
		identified := r.Kind == Adapter && r.Format == tt.format && r.Method == tt.method && r.Task == tt.task
		if !identified || r.Problem != "" || !strings.Contains(string(r.Section), tt.section) {
			t.Errorf("%s: %+v", tt.dir, r)
		}

		wrongParameters := tt.numbers > 0 && r.Parameters != tt.numbers
		wrongTensors := tt.tensors > 0 && len(r.Tensors) != tt.tensors
		if wrongParameters || wrongTensors || r.Bytes != int64(4*r.Parameters) {
			t.Errorf("%s: %d numbers, %d bytes in %d tensors; want %d in %d",
				tt.dir, r.Parameters, r.Bytes, len(r.Tensors), tt.numbers, tt.tensors)
		}
		if !strings.HasPrefix(r.Base, "models/") || len(r.SHA256) != 64 {
			t.Errorf("%s: base %q, SHA-256 %q", tt.dir, r.Base, r.SHA256)
		}
	}
}

// The hash is the one that export prints for the same adapter, with one file or several.
func TestAnAdaptersHashIsThatOfItsExport(t *testing.T) {
	for _, dir := range []string{"lora-gpt2", "double_seq_bn-bert-cls"} {
		info, tensors, err := export.Open(adapters + dir)
		if err != nil {
			t.Fatal(err)
		}

		// Writing an adapter needs the directory of a base model.
		info, _ = export.NewAdapterInfo(info.Settings, info.Base, "../../model/testdata/bert-cls")
		out := filepath.Join(t.TempDir(), "out")
		sum, err := export.Adapter(out, info, tensors)
		if err != nil {
			t.Fatal(err)
		}
		if r := open(t, out); r.SHA256 != sum || r.Problem != "" {
			t.Errorf("%s: %s, want %s; %s", dir, r.SHA256, sum, r.Problem)
		}
	}
}

func TestModelsAreDescribed(t *testing.T) {
	for _, tt := range []struct {
		dir, family, architecture, types string
		layers, numbers                  int
	}{
		{"t5", "t5", "T5ForConditionalGeneration", "F32", 4, 49792},
		{"llama-bf16", "llama", "LlamaForCausalLM", "BF16", 2, 36512},
		{"bert-cls", "bert", "BertForSequenceClassification", "F32", 2, 0},
	} {
		r := open(t, models+tt.dir)
		identified := r.Kind == Model && r.Family == tt.family && r.Architectures[0] == tt.architecture
		if !identified || r.Tensors[0].Type != tt.types || r.Depth != tt.layers || r.Problem != "" {
			t.Errorf("%s: %+v", tt.dir, r)
		}

		sum, err := model.HashDir(models+tt.dir, model.Options{})
		if err != nil || r.BaseSHA256 != hex.EncodeToString(sum[:]) {
			t.Errorf("%s: base hash %s, want %x, %v", tt.dir, r.BaseSHA256, sum, err)
		}
		if tt.numbers > 0 && r.Parameters != tt.numbers {
			t.Errorf("%s: %d numbers, want %d", tt.dir, r.Parameters, tt.numbers)
		}
	}
}

// A directory that cannot be used is described as far as possible.
func TestProblemsAreReported(t *testing.T) {
	config, err := os.ReadFile(adapters + "lora-gpt2/adapter_config.json")
	if err != nil {
		t.Fatal(err)
	}
	modelConfig, err := os.ReadFile(models + "gpt2/config.json")
	if err != nil {
		t.Fatal(err)
	}

	for name, tt := range map[string]struct {
		files map[string]string
		want  string
	}{
		"a kind that is not built": {map[string]string{"adapter_config.json": `{"peft_type": "LOHA"}`}, `peft_type is "LOHA"`},
		"no weights":               {map[string]string{"adapter_config.json": string(config)}, "adapter_model.safetensors"},
		"a pickle": {
			map[string]string{"adapter_config.json": string(config), "adapter_model.bin": "x"}, "save the adapter again with",
		},
		"damaged weights": {
			map[string]string{"adapter_config.json": string(config), "adapter_model.safetensors": "x"}, "too few for a safetensors file",
		},
		"a family that is not built": {map[string]string{"config.json": `{"model_type": "mamba", "vocab_size": 10}`},
			"mamba"},
		"a damaged tokenizer": {map[string]string{"config.json": string(modelConfig), "tokenizer.json": "{"}, "tokenizer.json: "},
		"no JSON":             {map[string]string{"feature.json": "{"}, "unexpected end of JSON"},
	} {
		dir := t.TempDir()
		for file, text := range tt.files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		if r := open(t, dir); !strings.Contains(r.Problem, tt.want) {
			t.Errorf("%s: problem %q; want %s", name, r.Problem, tt.want)
		}
	}
}

func TestOtherDirectoriesAreRefused(t *testing.T) {
	for dir, want := range map[string]string{
		t.TempDir():       "is neither an adapter (adapter_config.json), a model",
		"inspect_test.go": "is a file; expected a directory",
		"nowhere":         "no such file",
	} {
		if _, err := Open(t.Context(), dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %s", dir, err, want)
		}
	}
}

func TestWeightsAreFoundInADirectoryWithBrackets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run[1]")
	if err := os.CopyFS(dir, os.DirFS(adapters+"lora-gpt2")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "other.bin"), nil, 0o644); err != nil {
		t.Fatal(err)
	}

	if r := open(t, dir); r.SHA256 == "" || !r.pickled() {
		t.Errorf("hash %q, pickled %t; want both weights files to be found", r.SHA256, r.pickled())
	}
}
