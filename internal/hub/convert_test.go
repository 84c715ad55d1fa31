package hub_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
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
}

func TestAChangedFileIsConvertedAgain(t *testing.T) {
	weights, err := os.ReadFile("../torchfile/testdata/legacy.bin")
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := dirWith(t, map[string][]byte{"config.json": nil, "pytorch_model.bin": weights})

	// Each version of the file has the same size and modification time, as files from an archive may.
	convert := func(config string) string {
		file := filepath.Join(dir, "config.json")
		if err := errors.Join(os.WriteFile(file, []byte(config), 0o644), os.Chtimes(file, time.Time{}, time.Unix(1, 0))); err != nil {
			t.Fatal(err)
		}

		converted, err := os.ReadFile(filepath.Join(locate(t, dir), "config.json"))
		if err != nil {
			t.Fatal(err)
		}
		return string(converted)
	}

	convert(`{"type_vocab_size": 1}`)

	// The file system's clock has coarse ticks, so it may need a second change.
	testtool.Until(t, "the new config.json, with a model_type", func() bool {
		return convert(`{"type_vocab_size": 2}`) == `{"model_type": "bert","type_vocab_size": 2}`
	})
}
