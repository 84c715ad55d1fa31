package hub

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/gguf"
	"carillon/internal/safetensors"
)

// Locate returns the folder of a model or an adapter: name itself if there is such a folder, the contents of a GGUF file,
// or a snapshot of the hub's repository of that name, which may be an old short one such as bert-base-uncased.
func (c Client) Locate(ctx context.Context, name string) (dir string, err error) {
	if info, err := os.Stat(name); err == nil {
		if !info.IsDir() && path.Ext(name) == ".gguf" {
			return c.unpack(name, info)
		}
		return name, nil
	}
	repo, ok := ParseName(Model, withOwner(name))
	if !ok {
		return "", fmt.Errorf("there is no directory %s; on the Hugging Face Hub, names look like openai-community/gpt2", name)
	}
	weights, pickles := false, false
	dir, err = c.Snapshot(ctx, repo, func(file string) bool {
		weights = weights || file == safetensors.SingleFile || file == safetensors.IndexFile || slices.Contains(adapterWeights, file)
		pickles = pickles || !strings.Contains(file, "/") && path.Ext(file) == ".bin"
		return isModelFile(file)
	})
	if err == nil && pickles && !weights {
		return "", fmt.Errorf("%s has its weights as pickles only, which can run any program and are not read; want a repository with .safetensors files", name)
	}
	return dir, err
}

// unpack returns the folder of a GGUF file, in the user's cache.
func (c Client) unpack(file string, info fs.FileInfo) (dir string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	absolute, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", absolute, info.Size(), info.ModTime().UnixNano()))
	dir = filepath.Join(cache, "carillon", "gguf", strings.TrimSuffix(filepath.Base(file), ".gguf")+"-"+hex.EncodeToString(key[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	fmt.Fprintf(c.Progress, "unpacking %s, once, into %s\n", file, dir)
	note, err := gguf.Unpack(file, dir)
	if note != "" {
		fmt.Fprintln(c.Progress, file+":", note)
	}
	return dir, err
}
