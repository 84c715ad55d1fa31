package sentence

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"carillon/internal/hub"
	"carillon/nn"
)

// readFiles reads a directory with these files.
func readFiles(t *testing.T, files map[string]string) (Modules, error) {
	dir := t.TempDir()
	all := fstest.MapFS{}
	for name, text := range files {
		all[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, all); err != nil {
		t.Fatal(err)
	}
	return Read(dir)
}

func TestPoolingFiles(t *testing.T) {
	for text, want := range map[string]string{
		`{"word_embedding_dimension": 384, "pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false}`: "cls",
		`{"pooling_mode_mean_tokens": true, "include_prompt": true}`:                                           "mean",
		`{"pooling_mode_lasttoken": true}`:                                                                     "last",
		`{"pooling_mode_max_tokens": true}`:                                                                    "max",
		`{"pooling_mode_weightedmean_tokens": true}`:                                                           "weightedmean",
		`{"pooling_mode_mean_sqrt_len_tokens": true}`:                                                          "mean_sqrt_len",
		`{"pooling_mode": "lasttoken"}`:                                                                        "last",
		`{"pooling_mode": ["cls"]}`:                                                                            "cls",
		`{"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": true}`:                                   "",
		`{"pooling_mode": "median"}`:                                                                           "",
		`{}`:                                                                                                   "",
	} {
		if got, err := readFiles(t, map[string]string{hub.PoolingFile: text}); got.Pooling != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", text, got.Pooling, err, want)
		}
	}
}

const threeModules = `[{"type": "sentence_transformers.models.Transformer"},
	{"path": "1_Pooling", "type": "sentence_transformers.models.Pooling"},
	{"path": "2_Dense", "type": "sentence_transformers.models.Dense"}]`

func filesOf(modules, pooling, dense string) map[string]string {
	return map[string]string{hub.ModulesFile: modules, hub.PoolingFile: pooling, "2_Dense/config.json": dense}
}

func TestWhatCannotRunIsRefused(t *testing.T) {
	const mean, dense = `{"pooling_mode": "mean"}`, `{"out_features": 4}`
	for want, files := range map[string]map[string]string{
		"lists Transformer, Pooling, LayerNorm": filesOf(strings.Replace(threeModules, ".Dense", ".LayerNorm", 1), mean, dense),
		"lists custom.models.Transformer":       filesOf(strings.Replace(threeModules, "sentence_transformers", "custom", 1), mean, dense),
		`the path "../2_Dense"`:                 filesOf(strings.Replace(threeModules, "2_", "../2_", 1), mean, dense),
		"include_prompt is false": {hub.PoolingFile: `{"include_prompt": false}`,
			hub.PromptsFile: `{"prompts": {"query": "Q: "}}`},
		"truncate_dim is 8":    {hub.PromptsFile: `{"truncate_dim": 8}`},
		"modality_config is":   {hub.TransformerFile: `{"modality_config": {"message": {"method": "forward"}}}`},
		"use_residual is true": filesOf(threeModules, mean, `{"out_features": 4, "use_residual": true}`),
		`"torch.nn.Mish"`:      filesOf(threeModules, mean, `{"out_features": 4, "activation_function": "torch.nn.Mish"}`),
	} {
		if _, err := readFiles(t, files); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one with %s", err, want)
		}
	}
}

func TestPrompts(t *testing.T) {
	const prompts = `{"prompts": {"query": "Q: ", "document": "D: "}, "default_prompt_name": "query"}`
	const transformer = `{"modality_config": {"text": {"method": "forward", "method_output_name": "last_hidden_state"}}}`
	m, err := readFiles(t, map[string]string{hub.PromptsFile: prompts, hub.TransformerFile: transformer})
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{"": "Q: bell", "document": "D: bell", "title": ""} {
		if got, err := m.Prepare(name, "bell"); got != want || (err == nil) != (want != "") {
			t.Errorf("prompt %q: %q, %v; want %q", name, got, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(threeModules, `{"pooling_mode_cls_token": true, "pooling_mode": ["mean"]}`, `{"out_features": 4}`)
	f.Add(`[{"type": "sentence_transformers.models/Transformer"}]`, "", "")
	f.Fuzz(func(t *testing.T, modules, pooling, dense string) {
		m, err := readFiles(t, filesOf(modules, pooling, dense))
		if err != nil {
			return
		}

		unknownPooling := m.Pooling != "" && nn.Poolings[m.Pooling] == nil
		if unknownPooling || m.Width(1) < 1 {
			t.Errorf("read as %+v", m)
		}
	})
}
