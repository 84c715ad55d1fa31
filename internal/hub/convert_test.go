package hub_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/internal/safetensors"
)

func TestPyTorchsWeightsAreConvertedOnce(t *testing.T) {
	weights, err := os.ReadFile("../torchfile/testdata/legacy.bin")
	if err != nil {
		t.Fatal(err)
	}

	hubtest.Start(t).Add("me/bell", map[string][]byte{"config.json": []byte("{}"), "pytorch_model.bin": weights})
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	sharded := dirWith(t, map[string][]byte{
		"config.json":                      []byte("{}"),
		"pytorch_model.bin.index.json":     []byte(`{"weight_map": {"bias": "pytorch_model-00001-of-00001.bin"}}`),
		"pytorch_model-00001-of-00001.bin": weights,
	})

	for _, name := range []string{"me/bell", sharded} {
		dir := locate(t, name)
		first, err := os.Stat(filepath.Join(dir, safetensors.SingleFile))
		if err != nil || !strings.HasPrefix(hub.Portable(dir), name) {
			t.Fatalf("%s is in %s, which stands for %s: %v", name, dir, hub.Portable(dir), err)
		}

		if second, _ := os.Stat(filepath.Join(locate(t, name), safetensors.SingleFile)); !os.SameFile(first, second) {
			t.Errorf("%s was converted again", name)
		}
	}

	const changed = `{"type_vocab_size": 2}`
	if err := os.WriteFile(filepath.Join(sharded, "config.json"), []byte(changed), 0o644); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(locate(t, sharded), "config.json")); string(got) != `{"model_type": "bert",`+changed[1:] {
		t.Errorf("after a change, the copy has %q (%v)", got, err)
	}
}
