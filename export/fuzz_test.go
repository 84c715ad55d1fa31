package export

import (
	"os"
	"path/filepath"
	"testing"
)

func FuzzParseIA3(f *testing.F) {
	for _, dir := range []string{"ia3-gpt2", "ia3-t5"} {
		data, err := os.ReadFile(filepath.Join("testdata", dir, adapterConfigFile))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Add([]byte(`{"peft_type":"IA3","target_modules":".*c_attn","feedforward_modules":[],"task_type":"SEQ_CLS",` +
		`"modules_to_save":["score"]}`))

	f.Fuzz(func(t *testing.T, b []byte) {
		if info, err := parseIA3(b); err == nil && (info.Method != "ia3" || info.IA3 == nil) {
			t.Errorf("%+v was taken", info.Settings)
		}
	})
}

// Indices in label2id that are out of range are ignored, and a label gets only the name that has its index.
func FuzzParseHubHead(f *testing.F) {
	f.Add([]byte(`{"config":null,"label2id":{"no":0,"yes":1}}`), 2)
	f.Add([]byte(`{"label2id":{"no":-1,"yes":7}}`), 2)
	f.Fuzz(func(t *testing.T, b []byte, n int) {
		numbers, err := parseHubHead(b)
		if err != nil || n < 0 || n > 1000 {
			return
		}

		labels := make([]string, n)
		for i := range labels {
			labels[i] = "LABEL"
		}
		nameLabels(labels, numbers)

		for i, label := range labels {
			if index, ok := numbers[label]; label != "LABEL" && (!ok || index != i) {
				t.Errorf("%s: %q", b, labels)
			}
		}
	})
}

// An adapter's directory is untrusted input. If it opens, it has a method, and its tensors match their shapes.
func FuzzOpen(f *testing.F) {
	for _, dir := range []string{"lora-gpt2", "prefix-bert-cls", "ia3-gpt2", "prompt-t5"} {
		config, err := os.ReadFile(filepath.Join("testdata", dir, adapterConfigFile))
		if err != nil {
			f.Fatal(err)
		}
		weights, err := os.ReadFile(filepath.Join("testdata", dir, adapterWeightsFile))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(config, weights)
	}

	f.Fuzz(func(t *testing.T, config, weights []byte) {
		dir := t.TempDir()
		for name, data := range map[string][]byte{adapterConfigFile: config, adapterWeightsFile: weights, hubWeightsFile: weights} {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
				t.Fatal(err)
			}
		}

		info, tensors, err := Open(dir)
		if err != nil {
			return
		}
		if _, _, err := EncodeInitFile(tensors); err != nil || info.Method == "" {
			t.Errorf("%+v was taken with %d tensors: %v", info.Settings, len(tensors), err)
		}
	})
}
