package hub_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/internal/safetensors"
)

// contentOf returns the files of a directory. It follows links.
func contentOf(t *testing.T, dir string) map[string]string {
	t.Helper()

	entries, err := os.ReadDir(dir)
	check(t, err)

	files := map[string]string{}
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		check(t, err)
		files[e.Name()] = string(content)
	}
	return files
}

// torchModel returns the directory of a model that must be converted, and starts an empty cache.
func torchModel(t *testing.T) string {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	weights, err := os.ReadFile("../torchfile/testdata/legacy.bin")
	check(t, err)
	return dirWith(t, map[string][]byte{"config.json": []byte("{}"), "pytorch_model.bin": weights})
}

// extend derives a model that has its own weights, and a link to the source's configuration.
func extend(t *testing.T, source string) string {
	dir, err := hub.Extend(t.Context(), source, []string{"config.json"}, "a token", func(_ context.Context, dir string) error {
		weightsErr := os.WriteFile(filepath.Join(dir, safetensors.SingleFile), []byte("more rows"), 0o644)
		return errors.Join(weightsErr, os.Symlink(filepath.Join(source, "config.json"), filepath.Join(dir, "config.json")))
	})
	check(t, err)
	return dir
}

func flipLastByte(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	content[len(content)-1] ^= 1
	return os.WriteFile(path, content, 0o644)
}

func damageWeights(dir string) error { return flipLastByte(filepath.Join(dir, safetensors.SingleFile)) }

var damages = map[string]func(dir string) error{
	"a wrong byte":   damageWeights,
	"a missing file": func(dir string) error { return os.Remove(filepath.Join(dir, "config.json")) },
	"a further file": func(dir string) error { return os.WriteFile(filepath.Join(dir, "vocab.txt"), nil, 0o644) },
	"no hashes":      func(dir string) error { return errors.Join(damageWeights(dir), os.Remove(dir+".sums")) },
	"no cache":       func(string) error { return os.RemoveAll(os.Getenv("XDG_CACHE_HOME")) },
}

func TestADamagedCopyIsMadeAgain(t *testing.T) {
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			source := torchModel(t)

			for _, derive := range []func() string{
				func() string { return locate(t, source) },
				func() string { return extend(t, locate(t, source)) },
			} {
				dir := derive()
				want := contentOf(t, dir)

				check(t, damage(dir))
				dir = derive()
				if !maps.Equal(contentOf(t, dir), want) {
					t.Errorf("the next command has got other files in %s", dir)
				}

				check(t, damage(dir))
				if got := hub.Portable(dir); got != source {
					t.Errorf("%s stands for %s, want %s", dir, got, source)
				}
				check(t, hub.Restore(t.Context(), dir))
				if !maps.Equal(contentOf(t, dir), want) {
					t.Errorf("Restore has left other files in %s", dir)
				}
			}
		})
	}
}

func TestTheCacheIsRemovedWhileACopyIsMade(t *testing.T) {
	source := torchModel(t)

	calls := 0
	dir, err := hub.Extend(t.Context(), source, nil, "", func(_ context.Context, dir string) error {
		calls++
		if calls == 1 {
			check(t, damages["no cache"](dir))
		}
		return os.WriteFile(filepath.Join(dir, "config.json"), []byte("{}"), 0o644)
	})
	check(t, err)

	if got := contentOf(t, dir); got["config.json"] != "{}" {
		t.Errorf("the copy has %v", got)
	}
}

// A run's checkpoints name the copy, which may have outlived its source.
func TestACopyWithoutItsSource(t *testing.T) {
	source := torchModel(t)
	converted := locate(t, source)
	check(t, os.RemoveAll(source))

	// This process has not made a copy under the new name.
	dir := converted + "0"
	for _, suffix := range []string{"", ".source", ".sums"} {
		check(t, os.Rename(converted+suffix, dir+suffix))
	}
	locate(t, dir)

	check(t, damageWeights(dir))
	if _, err := hub.New(io.Discard).Locate(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Errorf("with a wrong byte: %v", err)
	}

	check(t, errors.Join(damageWeights(dir), os.Remove(dir+".sums")))
	locate(t, dir)
}

func TestADamagedOutlineIsMadeAgain(t *testing.T) {
	files := map[string][]byte{}
	for name, content := range contentOf(t, locate(t, torchModel(t))) {
		files[name] = []byte(content)
	}
	hubtest.Start(t).Add("me/bell", files)

	client := hub.New(io.Discard)
	client.DeferWeights = true
	dir, err := client.Locate(t.Context(), "me/bell")
	check(t, err)
	want := contentOf(t, dir)

	const excerpt = safetensors.SingleFile + ".excerpt"
	otherSize := strings.Replace(want[excerpt], `"size":`, `"size":1`, 1)
	check(t, os.WriteFile(filepath.Join(dir, excerpt), []byte(otherSize), 0o644))
	check(t, flipLastByte(filepath.Join(dir, "config.json")))

	_, err = client.Locate(t.Context(), "me/bell")
	if got := contentOf(t, dir); err != nil || !maps.Equal(got, want) {
		t.Errorf("after damage, the outline has %v: %v", got, err)
	}

	check(t, os.RemoveAll(dir))
	check(t, hub.Restore(t.Context(), dir))
	if got := contentOf(t, dir); !maps.Equal(got, want) {
		t.Errorf("after its removal, the outline has %v", got)
	}
}

func TestADamagedDownloadHasNoHash(t *testing.T) {
	hubtest.Start(t).Add("me/bell", model())
	weights := filepath.Join(locate(t, "me/bell"), safetensors.SingleFile)
	want, err := hub.HashFile(weights)
	check(t, err)

	check(t, flipLastByte(weights))
	blob, err := filepath.EvalSymlinks(weights)
	check(t, err)
	if _, err := hub.HashFile(weights); err == nil || !strings.Contains(err.Error(), blob+" has changed") {
		t.Errorf("with a wrong byte: %v", err)
	}

	// The error's advice works.
	check(t, os.Remove(blob))
	if _, err := hub.HashFile(weights); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the file: %v", err)
	}

	locate(t, "me/bell")
	if got, err := hub.HashFile(weights); err != nil || got != want {
		t.Errorf("the new download has the hash %s, want %s: %v", got, want, err)
	}
}
