package model

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/model/sentence"
)

// TokenizerFiles are the files that a tokenizer may have in a model's directory.
var TokenizerFiles = []string{
	"added_tokens.json", "chat_template.jinja", "chat_template.json", "merges.txt",
	"special_tokens_map.json", "spiece.model", "tokenizer.json", "tokenizer.model",
	"tokenizer_config.json", "vocab.json", "vocab.txt",
}

// Files lists the files of a model directory that a job depends on, sorted by name. It omits weight files that are
// never loaded, so that copies of a model with and without those files get the same hash.
func Files(dir string, opts Options) ([]string, error) {
	names := append(slices.Clone(TokenizerFiles), "config.json")
	if !opts.ReinitWeights {
		weights, err := safetensors.Files(filepath.Join(dir, safetensors.IndexFile))
		if err != nil {
			return nil, err
		}
		names = append(names, weights...)
	}

	// An embedding model may have Dense layers in files of their own (sentence-transformers modules). If the modules
	// cannot be read, leave them out. A job that needs them reports the error.
	modules, _ := sentence.Read(dir)
	names = append(names, modules.DenseFiles()...)
	slices.Sort(names)

	missing := func(name string) bool {
		path := filepath.Join(dir, name)
		_, err := os.Stat(path)
		return errors.Is(err, fs.ErrNotExist) && !safetensors.HasExcerpt(path)
	}
	return slices.DeleteFunc(names, missing), nil
}

// HashDir returns the hash that identifies a base model: SHA-256 over lines "name sha256\n"
// of its configuration, tokenizer files and weights, sorted by name. Missing files are
// left out. With ReinitWeights the last line names the seed instead of the weights.
func HashDir(dir string, opts Options) (sum [sha256.Size]byte, err error) {
	names, err := Files(dir, opts)
	if err != nil {
		return sum, err
	}

	var lines strings.Builder
	for _, name := range names {
		h, err := hashOf(filepath.Join(dir, name))
		if err != nil {
			return sum, err
		}
		fmt.Fprintf(&lines, "%s %s\n", name, h)
	}

	if opts.ReinitWeights {
		fmt.Fprintf(&lines, "random weights, seed %d\n", opts.Seed)
	}
	return sha256.Sum256([]byte(lines.String())), nil
}

// hashOf returns the SHA-256 of a file in hex. An excerpt knows that of the file that it stands for.
func hashOf(path string) (string, error) {
	sum, err := hub.HashFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return sum, err
	}

	excerpt, err := safetensors.ReadExcerpt(path)
	return excerpt.SHA256, err
}
