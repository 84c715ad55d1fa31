package hub

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"carillon/internal/safetensors"
)

// Locate returns the folder of a model or an adapter: name itself if there is such a folder, or a snapshot of the
// hub's repository of that name, which may be an old short one such as bert-base-uncased.
func (c Client) Locate(ctx context.Context, name string) (dir string, err error) {
	info, err := os.Stat(name)
	switch {
	case err == nil && info.Mode().IsRegular() && isGGUF(name):
		return "", ggufError(name)
	case err == nil:
		return name, nil
	}
	repo, ok := ParseName(Model, withOwner(name))
	if !ok {
		return "", fmt.Errorf("there is no directory %s; on the Hugging Face Hub, names look like openai-community/gpt2", name)
	}
	var weights, pickles, ggufs bool
	dir, err = c.Snapshot(ctx, repo, func(file string) bool {
		weights = weights || file == safetensors.SingleFile || file == safetensors.IndexFile || slices.Contains(adapterWeights, file)
		pickles = pickles || !strings.Contains(file, "/") && path.Ext(file) == ".bin"
		ggufs = ggufs || path.Ext(file) == ".gguf"
		return IsModelFile(file)
	})
	if ggufs && !weights { // Snapshot may have failed because it found no file to fetch
		return "", ggufError(name)
	}
	if err == nil && pickles && !weights {
		return "", fmt.Errorf("%s has only pickled weights, which are not loaded because they can run arbitrary code; "+
			"use a repository with .safetensors files", name)
	}
	return dir, err
}

func ggufError(name string) error {
	return fmt.Errorf("%s is a GGUF model, which cannot be loaded; use the model that it was converted from: "+
		"a directory or a Hub repository with .safetensors files (load_in_4bit quantizes it)", name)
}

// isGGUF reports whether a regular file begins like a GGUF file. Its name does not matter: Ollama names files by their hashes.
func isGGUF(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	const magic = "GGUF"
	start, _ := io.ReadAll(io.LimitReader(f, int64(len(magic))))
	return string(start) == magic
}
