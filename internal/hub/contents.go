package hub

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/safetensors"
)

// A directory holds a model, an adapter or a classifier if it has all files in one row of essentials.
var essentials = [][]string{
	{"config.json", safetensors.SingleFile},
	{"config.json", safetensors.IndexFile},
	{"adapter_config.json", "adapter_model.safetensors"},
	{"adapter_config.json", "adapter.safetensors"},
	{"feature.json", "feature.safetensors"},
	{"words.json"},
}

// extras are files that Push uploads although Carillon does not read them. They are for people, transformers,
// llama.cpp and Ollama.
var extras = []string{
	CardFile, "LICENSE", "LICENSE.md", "LICENSE.txt", "sentencepiece.bpe.model",
	"model-f32.gguf", "model-f16.gguf", "model-q8_0.gguf", "Modelfile",
}

// filesToPush returns the files of the model, adapter or classifier in a directory, and the names of its other entries.
func filesToPush(dir string) (files []*upload, leftOut []string, err error) {
	names, err := entriesOf(dir)
	if err != nil {
		return nil, nil, err
	}

	weights, err := safetensors.Files(filepath.Join(dir, safetensors.IndexFile))
	if err != nil {
		return nil, nil, err
	}
	known := slices.Concat(weights, adapterWeights, extras)

	for _, name := range names {
		isKnown := limits[name] > 0 || slices.Contains(known, name) || isInSubdirectory(name)
		if !isKnown {
			leftOut = append(leftOut, strings.TrimSuffix(name, "/"))
			continue
		}

		f, err := uploadOf(filepath.Join(dir, filepath.FromSlash(name)))
		if err != nil {
			return nil, nil, err
		}
		f.name = name
		files = append(files, f)
	}

	if err := checkEssentials(dir, files); err != nil {
		return nil, nil, err
	}
	return files, leftOut, nil
}

// isInSubdirectory reports whether a file belongs to one of a model's known subdirectories.
func isInSubdirectory(file string) bool { return IsModuleFile(file) || isNamedTemplate(file) }

// entriesOf lists a model's directory. It descends into subdirectories that contain model files, such as 1_Pooling.
// Any other subdirectory is listed by its name, with a trailing slash.
func entriesOf(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
			continue
		}

		// Glob fails only if the name is a malformed pattern, and no subdirectory of a model has such a name.
		inside, _ := fs.Glob(os.DirFS(dir), e.Name()+"/*")
		if slices.ContainsFunc(inside, isInSubdirectory) {
			names = append(names, inside...)
		} else {
			names = append(names, e.Name()+"/")
		}
	}
	return names, nil
}

// uploadOf returns the upload for a local file. It follows symbolic links, because all files of a cached model are links.
func uploadOf(path string) (*upload, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s has the mode %v; expected a regular file", path, info.Mode())
	}
	return &upload{path: path, name: filepath.Base(path), size: info.Size()}, nil
}

// checkEssentials returns an error if a directory does not contain a model, adapter or classifier.
func checkEssentials(dir string, files []*upload) error {
	missing := func(name string) bool {
		return !slices.ContainsFunc(files, func(f *upload) bool { return f.name == name })
	}

	var wanted []string
	for _, names := range essentials {
		if !slices.ContainsFunc(names, missing) {
			return nil
		}
		wanted = append(wanted, strings.Join(names, " with "))
	}

	return fmt.Errorf("%s holds no model, adapter or classifier, so nothing was uploaded; expected one of: %s",
		dir, strings.Join(wanted, ", "))
}
