package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/safetensors"
	"carillon/internal/typo"
)

// Locate returns the local directory of a model or an adapter. If name is an existing path, it is returned as it
// is. Otherwise it names a repository on the Hugging Face Hub, which Locate downloads into the cache. Legacy names
// without an owner, such as bert-base-uncased, work too. A name that looks like a mistyped local path is an error, and
// is not looked up on the Hub.
//
// For a model that has only pytorch_model.bin, Locate returns a copy with safetensors.
func (c Client) Locate(ctx context.Context, name string) (dir string, err error) {
	if isOutline(name) {
		name = Portable(name)
	}
	if err := c.checkDerived(ctx, name); err != nil {
		return "", err
	}

	info, err := os.Stat(name)
	if err == nil {
		if info.Mode().IsRegular() && isGGUF(name) {
			return "", ggufError(name)
		}
		return c.withSafetensors(ctx, name)
	}
	if errors.Is(err, fs.ErrPermission) && (filepath.IsAbs(name) || IsPath(name)) {
		return "", err
	}

	if meant, ok := c.NameInURL(name); ok {
		return "", fmt.Errorf("%s is a URL; give the repository's name, %s", name, meant)
	}
	repo, ok := ParseName(Model, withOwner(name))
	if !ok || IsPath(name) {
		return "", c.noDirectory(name)
	}

	isAmbiguous := strings.Contains(name, "/") && !strings.Contains(name, "@")
	if similar, ok := typo.Dir(name); ok && isAmbiguous {
		return "", fmt.Errorf("there is no directory %s; did you mean the directory %s? For the Hub's repository, write %[1]s@main",
			name, similar)
	}

	snapshot, err := c.Resolve(ctx, repo)
	if err != nil {
		return "", err
	}

	if err := checkFormat(name, snapshot.Names()); err != nil {
		return "", err
	}
	if c.DeferWeights && snapshot.lacksWeights() {
		return snapshot.outline(ctx)
	}

	if err := snapshot.Fetch(ctx, neededAmong(snapshot.Names())); err != nil {
		return "", err
	}
	return c.withSafetensors(ctx, snapshot.Dir)
}

// checkFormat returns an error if a repository has no model, or has it only in a format that cannot be loaded.
func checkFormat(name string, files []string) error {
	var hasWeights, hasPickles, hasGGUF bool
	for _, file := range files {
		switch {
		case file == safetensors.SingleFile, file == safetensors.IndexFile, slices.Contains(adapterWeights, file),
			file == torchFile, file == torchIndexFile:
			hasWeights = true
		case path.Ext(file) == ".bin" && !strings.Contains(file, "/"):
			hasPickles = true
		case path.Ext(file) == ".gguf":
			hasGGUF = true
		}
	}

	switch {
	case hasGGUF && !hasWeights:
		return ggufError(name)
	case hasPickles && !hasWeights:
		return fmt.Errorf("%s has only pickled weights, of which only %s is read; save them again as safetensors", name, torchFile)
	case !slices.ContainsFunc(files, IsModelFile):
		return fmt.Errorf("%s has no files of a known kind", name)
	}
	return nil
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
