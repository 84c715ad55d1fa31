package hub

import (
	"bytes"
	"context"
	"crypto/sha256"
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
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"carillon/internal/bounded"
	"carillon/internal/diskcache"
	"carillon/internal/durable"
	"carillon/internal/filesystem"
	"carillon/internal/safetensors"
	"carillon/internal/torchfile"
)

// A model without safetensors is converted once, into a directory of Carillon's cache. No other package sees PyTorch's files.
const (
	torchFile      = "pytorch_model.bin"
	torchIndexFile = torchFile + ".index.json"

	convertedDir = "converted"
	sourceSuffix = ".source" // The file with this suffix, beside a converted directory, has the original's path.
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

	source, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	converted, err := convertedPath(source, files)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Dir(converted), 0o755); err != nil {
		return "", err
	}

	lock := flock.New(converted + ".lock")
	defer lock.Close()
	if _, err := lock.TryLockContext(ctx, 100*time.Millisecond); err != nil && !filesystem.LacksLocks(err) {
		return "", err
	}
	if _, err := os.Stat(converted); err == nil {
		return converted, nil
	}

	if err := durable.WriteFile(converted+sourceSuffix, []byte(source), 0o644); err != nil {
		return "", err
	}
	if err := durable.ReplaceDir(converted, func(tmp string) error { return c.convertAll(ctx, tmp, dir, files) }); err != nil {
		return "", err
	}

	fmt.Fprintf(c.Progress, "converted the %s of %s to safetensors, in %s\n", torchFile, Portable(dir), converted)
	return converted, nil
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

// convertedPath returns a path in the cache that changes with any of the source's files.
func convertedPath(source string, files []string) (string, error) {
	h := sha256.New()
	for _, file := range files {
		name := filepath.Join(source, file)

		var status unix.Stat_t
		if err := unix.Stat(name, &status); err != nil {
			return "", &os.PathError{Op: "stat", Path: name, Err: err}
		}
		if status.Mode&unix.S_IFMT != unix.S_IFREG {
			return "", fmt.Errorf("%s is not a regular file", name)
		}

		// Archives and cp -p set the modification time, but nothing can set the time of the last status change.
		fmt.Fprintln(h, name, status.Size, status.Ctim)
	}

	root, err := diskcache.Root()
	return filepath.Join(root, convertedDir, fmt.Sprintf("%.12x", h.Sum(nil))), err
}

// SourceOf returns the directory that dir was converted from, or dir itself.
func SourceOf(dir string) string {
	if filepath.Base(filepath.Dir(dir)) != convertedDir {
		return dir
	}

	source, err := bounded.ReadFile(dir+sourceSuffix, bounded.Config)
	if err != nil {
		return dir
	}
	return string(source)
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
