package export

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"carillon/internal/exportdir"
	"carillon/internal/safetensors"
	"carillon/methods"
	"carillon/model/sentence"
)

// dtypes maps the values of save_dtype to tensor types. The default is float32.
var dtypes = map[string]safetensors.DType{
	"": safetensors.F32, "float32": safetensors.F32, "float16": safetensors.F16, "bfloat16": safetensors.BF16,
}

// writeWeights writes a float32 weights file and returns its SHA-256 in hex, which identifies the
// export.
func writeWeights(path string, tensors []safetensors.Tensor) (sum string, err error) {
	if len(tensors) == 0 {
		return "", fmt.Errorf("%s: there is no tensor to export", path)
	}

	h := sha256.New()
	err = writeFile(path, func(w io.Writer) error { return safetensors.Write(io.MultiWriter(w, h), safetensors.F32, tensors) })
	return hex.EncodeToString(h.Sum(nil)), err
}

// writeFile writes a weights file.
func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}

	w := bufio.NewWriter(f)
	err = write(w)
	if err == nil {
		err = w.Flush()
	}

	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("export: %w", err)
	}
	return nil
}

// WeightsFiles returns the sorted paths of an export's weights files. For a classifier on an embedding model, the
// file with the head comes last.
func WeightsFiles(dir string) ([]string, error) {
	files, err := fs.Glob(os.DirFS(dir), "*.safetensors")
	for i, name := range files {
		files[i] = filepath.Join(dir, name)
	}
	slices.Sort(files)

	if sentence.HasClassifier(dir) {
		files = append(files, filepath.Join(dir, filepath.FromSlash(sentence.ClassifierWeights)))
	}
	return files, err
}

// WeightsSHA256 returns the SHA-256, in hex, of an export's weights files, concatenated in the order of WeightsFiles.
// This hash identifies the export, and a run records it as adapter_sha256.
func WeightsSHA256(dir string) (string, error) {
	files, err := WeightsFiles(dir)
	if err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", fmt.Errorf("%s: there is no weights file", dir)
	}

	h := sha256.New()
	for _, path := range files {
		if err := copyFileTo(h, path); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// newWeightsSHA256 is WeightsSHA256 for an export that has just been written. Its record has the hash of a single file already.
func newWeightsSHA256(dir string) (string, error) {
	files, err := WeightsFiles(dir)
	if err != nil {
		return "", err
	}
	if len(files) != 1 {
		return WeightsSHA256(dir)
	}

	sums, err := exportdir.HashExport(dir)
	return sums[filepath.Base(files[0])], err
}

// copyFileTo writes a file's bytes to w.
func copyFileTo(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, f)
	return errors.Join(err, f.Close())
}

// isNotFinite reports whether x is NaN or infinite.
func isNotFinite(x float32) bool { return x-x != 0 }

// readTensors reads all tensors of an adapter's file, whose numbers must be finite.
func readTensors(path string) ([]safetensors.Tensor, error) {
	f, err := safetensors.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var tensors []safetensors.Tensor
	for _, t := range f.Tensors() {
		if t.Size() == 0 {
			return nil, fmt.Errorf("%s: tensor %q has shape %v, which has no elements", path, t.Name, t.Shape)
		}

		data := make([]float32, t.Size())
		if err := f.Float32(t.Name, data); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if i := slices.IndexFunc(data, isNotFinite); i >= 0 {
			return nil, fmt.Errorf("%s: tensor %q: element %d is %v; expected a finite number", path, t.Name, i, data[i])
		}

		tensors = append(tensors, safetensors.Tensor{Name: t.Name, Shape: t.Shape, Data: data})
	}
	return tensors, nil
}

// storedType returns the type in which a parameter is stored. modelDType is the type of the model's other parameters.
func storedType(settings Settings, name string, modelDType safetensors.DType) safetensors.DType {
	if writerFor(settings.TaskType).float32Output && methods.InOutputLayer(name) {
		return safetensors.F32
	}
	return modelDType
}
