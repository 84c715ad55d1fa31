package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/safetensors"
	"carillon/internal/torchfile"
)

// A model without safetensors is converted once, into a directory of Carillon's cache. No other package sees PyTorch's files.
const (
	torchFile      = "pytorch_model.bin"
	torchIndexFile = torchFile + ".index.json"
)

var torchWeights = regexp.MustCompile(`^(\d+_Dense/)?pytorch_model(-\d+-of-\d+)?\.bin(\.index\.json)?$`)

// neededAmong returns the function that selects a model's files. PyTorch's weights count only where there are no safetensors.
func neededAmong(files []string) func(file string) bool {
	return func(file string) bool {
		if !torchWeights.MatchString(file) {
			return IsModelFile(file)
		}

		isBeside := func(name string) bool { return slices.Contains(files, path.Join(path.Dir(file), name)) }
		return !isBeside(safetensors.SingleFile) && !isBeside(safetensors.IndexFile) && !slices.ContainsFunc(adapterWeights, isBeside)
	}
}

// withSafetensors returns dir, or a converted copy if it has weights only in PyTorch's format.
func (c Client) withSafetensors(ctx context.Context, dir string) (string, error) {
	all, _ := entriesOf(dir) // Whatever opens the model reports an unreadable directory.
	isNeeded := neededAmong(all)
	files := slices.DeleteFunc(slices.Clone(all), func(file string) bool { return !isNeeded(file) })
	if !slices.ContainsFunc(files, torchWeights.MatchString) {
		return dir, nil
	}

	converted, isNew, err := derive(ctx, convertedDir, "", dir, files, func(ctx context.Context, tmp string) error {
		return c.convertAll(ctx, tmp, dir, files)
	})
	if isNew {
		fmt.Fprintf(c.Progress, "converted the %s of %s to safetensors, in %s\n", torchFile, Portable(dir), converted)
	}
	return converted, err
}

// withModelType completes the config.json of a BERT that is older than the key model_type. Other configurations stay as they are.
func withModelType(config []byte) []byte {
	var keys struct {
		ModelType     *string `json:"model_type"`
		TypeVocabSize int     `json:"type_vocab_size"` // RoBERTa has 1.
	}
	if json.Unmarshal(config, &keys) != nil || keys.ModelType != nil || keys.TypeVocabSize != 2 {
		return config
	}
	return bytes.Replace(config, []byte("{"), []byte(`{"model_type": "bert",`), 1)
}

// convertAll converts or copies the files of the directory source into dir.
func (c Client) convertAll(ctx context.Context, dir, source string, files []string) error {
	config, err := bounded.ReadFile(filepath.Join(source, "config.json"), bounded.Config)
	if err != nil {
		return err
	}

	config = withModelType(config)
	if c.CheckConfig != nil {
		if err := c.CheckConfig(config); err != nil {
			return fmt.Errorf("%s: %w", Portable(source), err)
		}
	}

	writers := map[string]func(io.Writer) error{}
	for _, file := range files {
		from := filepath.Join(source, file)

		if torchWeights.MatchString(file) {
			weights := path.Join(path.Dir(file), safetensors.SingleFile)
			writers[weights] = func(w io.Writer) error { return convertWeights(ctx, w, filepath.Dir(from)) }
		} else {
			writers[file] = func(w io.Writer) error { return copyTo(w, from) }
		}
	}

	for file, write := range writers {
		if err := os.MkdirAll(filepath.Join(dir, path.Dir(file)), 0o755); err != nil {
			return err
		}

		f, err := os.Create(filepath.Join(dir, file))
		if err != nil {
			return err
		}
		if err := errors.Join(write(f), f.Close()); err != nil {
			return err
		}
	}
	return durable.WriteFile(filepath.Join(dir, "config.json"), config, 0o644)
}

// convertWeights converts the one file of weights in dir, or else all that its index names.
func convertWeights(ctx context.Context, w io.Writer, dir string) error {
	single := filepath.Join(dir, torchFile)
	if _, err := os.Stat(single); err == nil {
		return torchfile.Convert(ctx, w, single)
	}

	var index struct {
		WeightMap map[string]string `json:"weight_map"`
	}

	indexPath := filepath.Join(dir, torchIndexFile)
	if err := bounded.ReadJSON(indexPath, bounded.Config, &index); err != nil {
		return err
	}

	var shards []string
	for _, name := range slices.Compact(slices.Sorted(maps.Values(index.WeightMap))) {
		if !torchWeights.MatchString(name) {
			return fmt.Errorf("%s names the file %q; expected one such as pytorch_model-00001-of-00002.bin", indexPath, name)
		}
		shards = append(shards, filepath.Join(dir, name))
	}
	return torchfile.Convert(ctx, w, shards...)
}

func copyTo(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	_, err = io.Copy(w, f)
	return err
}
