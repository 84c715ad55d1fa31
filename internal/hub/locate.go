package hub

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"carillon/internal/gguf"
	"carillon/internal/safetensors"
)

// Locate returns the folder of a model or an adapter: name itself if there is such a folder, the contents of a GGUF file,
// or a snapshot of the hub's repository of that name, which may be an old short one such as bert-base-uncased.
func (c Client) Locate(ctx context.Context, name string) (dir string, err error) {
	if info, err := os.Stat(name); err == nil {
		if info.Mode().IsRegular() && (path.Ext(name) == ".gguf" || gguf.Is(name)) {
			return c.unpack(name)
		}
		return name, nil
	}
	repo, ok := ParseName(Model, withOwner(name))
	if !ok && path.Ext(name) == ".gguf" {
		return "", fmt.Errorf("there is no file %s", name)
	}
	if !ok {
		return "", fmt.Errorf("there is no directory %s; on the Hugging Face Hub, names look like openai-community/gpt2", name)
	}
	weights, pickles := false, false
	dir, err = c.Snapshot(ctx, repo, func(file string) bool {
		weights = weights || file == safetensors.SingleFile || file == safetensors.IndexFile || slices.Contains(adapterWeights, file)
		pickles = pickles || !strings.Contains(file, "/") && path.Ext(file) == ".bin"
		return IsModelFile(file)
	})
	if err == nil && pickles && !weights {
		return "", fmt.Errorf("%s has its weights as pickles only, which can run any program and are not read; expected a repository with .safetensors files", name)
	}
	return dir, err
}
