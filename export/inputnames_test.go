package export

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestADecodersTokenizerReturnsNoTokenTypes(t *testing.T) {
	for class, want := range map[string]bool{"PreTrainedTokenizerFast": true, "GPT2Tokenizer": false} {
		dir := t.TempDir()
		err := os.CopyFS(dir, fstest.MapFS{
			configFile: {
				Data: []byte(`{"model_type": "gpt2", "vocab_size": 8, "n_embd": 8, "n_layer": 1, "n_head": 1, "n_positions": 8}`),
			},
			"tokenizer_config.json": {Data: []byte(`{"tokenizer_class": "` + class + `"}`)},
		})
		if err == nil {
			err = writeInputNames(dir, dir)
		}
		if text, _ := os.ReadFile(dir + "/tokenizer_config.json"); err != nil ||
			strings.Contains(string(text), "model_input_names") != want {
			t.Errorf("%s: %s, %v", class, text, err)
		}
	}
}
