package export

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
)

// tokenizerWith returns a directory with Qwen2's test tokenizer, and the given tokenizer_config.json.
func tokenizerWith(t *testing.T, config string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../internal/tokenizer/testdata/qwen2")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "tokenizer_config.json"), []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAnAdapterWithAnotherTokenizerIsRefused(t *testing.T) {
	const usual = `{"eos_token": "<|endoftext|>"}`
	const added = `{"eos_token": "<|endoftext|>", "added_tokens_decoder": {"2005": {"content": "<new>", "special": true}}}`
	base := tokenizerWith(t, usual)
	info := AdapterInfo{TaskType: tasks.CausalLM}

	for config, want := range map[string]string{
		usual:                         "",
		`{"eos_token": "<|im_end|>"}`: `it ends its answers with "<|im_end|>"`,
		added:                         `tokens that the base model lacks, such as "<new>"`,
	} {
		err := info.checkTokenizer(tokenizerWith(t, config), base)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v; want %q", config, err, want)
		}
	}
}

func TestAnAdaptersTemplateMayBeInItsTokenizerConfig(t *testing.T) {
	got, err := readChatTemplate(tokenizerWith(t, `{"chat_template": "{{ messages }}"}`))
	if got != "{{ messages }}" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

func TestEarlierLayoutsOfExpertsAreRefused(t *testing.T) {
	fused := AdapterInfo{LoRA: &job.LoRA{TargetParameters: []string{"mlp.experts.down_proj"}}}

	for _, tt := range []struct{ version, tensor, want string }{
		{"0.22.0", "mlp.experts.lora_A.weight", ""},
		{"", "mlp.experts.lora_A.weight", ""},
		{"0.18.1", "mlp.experts.lora_A.weight", "transposed"},
		{"0.22.0", "mlp.experts.3.up_proj.lora_A.weight", "for each expert"},
	} {
		err := fused.checkExpertLayout([]byte(`{"peft_version": "`+tt.version+`"}`), []safetensors.Tensor{{Name: tt.tensor}})
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestAnotherNameOfTheBaseModelGetsAWarning(t *testing.T) {
	dir := t.TempDir()

	for _, tt := range []struct {
		info  AdapterInfo
		warns bool
	}{
		{AdapterInfo{Base: dir}, false},
		{AdapterInfo{}, false},
		{AdapterInfo{Base: "someone/sibling", BaseSHA256: "00"}, false},
		{AdapterInfo{Base: "someone/sibling"}, true},
	} {
		if got := tt.info.OtherBaseWarning(dir); (got != "") != tt.warns {
			t.Errorf("%q with the hash %q: %q", tt.info.Base, tt.info.BaseSHA256, got)
		}
	}
}
