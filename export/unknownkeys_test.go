package export

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestUnknownKeysGetAWarning(t *testing.T) {
	configs, _ := filepath.Glob("testdata/*/" + adapterConfigFile)
	methods := map[string]bool{}

	for _, path := range configs {
		keys := keysOf(t, path)
		if keys["peft_type"] == nil {
			continue // An unknown key in AdapterHub's format is an error.
		}

		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(filepath.Dir(path))); err != nil {
			t.Fatal(err)
		}
		info, _, err := Open(dir)
		if warning := info.UnknownKeysWarning(); err != nil || warning != "" {
			t.Errorf("%s as PEFT wrote it: warning %q, error %v", path, warning, err)
		}
		methods[info.Method] = true

		keys["use_new_variant"] = true
		keys["new_scale"] = 2
		keys["new_config"] = nil
		edited, _ := json.Marshal(keys)
		if err := os.WriteFile(filepath.Join(dir, adapterConfigFile), edited, 0o644); err != nil {
			t.Fatal(err)
		}

		const want = "unknown keys in adapter_config.json are ignored: new_scale, use_new_variant"
		info, _, err = Open(dir)
		if got := info.UnknownKeysWarning(); err != nil || got != want {
			t.Errorf("%s: warning %q, error %v; want %q", path, got, err, want)
		}
	}

	if len(methods) != len(readers) {
		t.Errorf("the test data has adapters of %v; want all %d of PEFT's methods", methods, len(readers))
	}
}
