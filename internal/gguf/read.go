// Package gguf converts models of llama.cpp, one GGUF file with weights, configuration, tokenizer and chat template
// (https://github.com/ggml-org/ggml/blob/master/docs/gguf.md), to Hugging Face directories and back: of the families Llama,
// Mistral, Qwen2 and Qwen3. Weights of fewer bits become float32.
package gguf

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/internal/safetensors"
)

// source is an opened GGUF file, and its architecture.
type source struct {
	*file
	arch string
}

// Unpack makes dir the Hugging Face directory of a GGUF file, or of all its Parts. It returns a sentence for people if the
// weights had fewer bits.
func Unpack(path, dir string) (note string, err error) {
	f, err := openAll(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	s := source{file: f}
	s.arch = s.text("general.architecture")
	tmp, err := os.MkdirTemp(filepath.Dir(dir), ".unpacking-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if note, err = s.write(tmp); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if err := durable.SyncAll(tmp); err != nil {
		return "", err
	}
	err = durable.Rename(tmp, dir)
	if _, statErr := os.Stat(dir); err != nil && statErr == nil {
		err = nil // another process was faster
	}
	return note, err
}

func (s source) write(dir string) (note string, err error) {
	config, err := s.config()
	if err != nil {
		return "", err
	}
	if err := writeJSON(dir, "config.json", config); err != nil {
		return "", err
	}
	if err := s.writeTokenizer(dir); err != nil {
		return "", err
	}
	return s.writeWeights(dir, config)
}

func (s source) text(key string) string {
	text, _ := s.values[key].(string)
	return text
}

func (s source) number(key string) (x float64, ok bool) {
	x, ok = s.values[key].(float64)
	return x, ok
}

// isWhole reports whether x is a whole number from minValue to maxValue. Call it before converting a file's
// number: Go does not define int(x) for one that is too large.
func isWhole(x float64, minValue, maxValue int) bool {
	return x >= float64(minValue) && x <= float64(maxValue) && x == math.Trunc(x)
}

// size returns a value that counts something.
func (s source) size(key string) (int, error) {
	x, ok := s.number(key)
	if !ok {
		return 0, fmt.Errorf("it has no %s", key)
	}
	if !isWhole(x, 0, math.MaxInt32) {
		return 0, fmt.Errorf("%s is %v; expected a whole number from 0 to %d", key, x, math.MaxInt32)
	}
	return int(x), nil
}

// find returns a tensor by its name in the file.
func (s source) find(name string) (t tensor, ok bool) {
	i := slices.IndexFunc(s.tensors, func(t tensor) bool { return t.name == name })
	if i < 0 {
		return tensor{}, false
	}
	return s.tensors[i], true
}

// byName returns the tensors by Hugging Face's names.
func (s source) byName() (map[string]tensor, error) {
	all := map[string]tensor{}
	var errs []error
	for _, t := range s.tensors {
		if t.name == ropeFactors {
			continue // in the configuration
		}
		name, err := rename(t.name, 0)
		if _, twice := all[name]; twice && err == nil {
			err = fmt.Errorf("it has two tensors %s; expected one", t.name)
		}
		errs = append(errs, err)
		all[name] = t
	}
	return all, errors.Join(errs...)
}

func (s source) writeWeights(dir string, config map[string]any) (note string, err error) {
	tensors, err := s.byName()
	if err != nil {
		return "", err
	}
	var infos []safetensors.Info
	var numbers, bytes float64
	for name, t := range tensors {
		info := safetensors.Info{Name: name, Shape: t.shape, DType: safetensors.F32}
		switch t.kind {
		case f16:
			info.DType = safetensors.F16
		case bf16:
			info.DType = safetensors.BF16
		}
		infos = append(infos, info)
		numbers += float64(t.size())
		bytes += float64(t.size()) * float64(blocks[t.kind].bytes) / float64(blocks[t.kind].numbers)
	}
	if err := diskspace.Check(dir, sizesOf(infos)...); err != nil {
		return "", err
	}
	out, err := os.Create(filepath.Join(dir, safetensors.SingleFile))
	if err != nil {
		return "", err
	}
	err = safetensors.WriteEach(out, infos, func(t safetensors.Info, dst []float32) error {
		if err := s.read(tensors[t.Name], dst); err != nil {
			return fmt.Errorf("tensor %s: %w", tensors[t.Name].name, err)
		}
		if isRotated(s.arch, t.Name) {
			heads := config["num_attention_heads"].(int)
			if strings.Contains(t.Name, ".k_proj.") {
				heads = config["num_key_value_heads"].(int)
			}
			if err := checkHeads(tensors[t.Name].name, t.Shape, heads); err != nil {
				return err
			}
			copy(dst, swapHalves(dst, t.Shape[0], heads, false))
		}
		return nil
	})
	if bits := 8 * bytes / numbers; bits < 15 {
		note = fmt.Sprintf("its weights have %.1f bits on average; they are used as float32, with what they lost", bits)
	}
	return note, errors.Join(err, out.Close())
}

// sizesOf returns the bytes of tensors in a safetensors file.
func sizesOf(infos []safetensors.Info) (sizes []int64) {
	for _, t := range infos {
		each := int64(2)
		if t.DType == safetensors.F32 {
			each = 4
		}
		sizes = append(sizes, each*int64(t.Size()))
	}
	return sizes
}

// read reads a tensor's numbers.
func (s source) read(t tensor, dst []float32) error {
	k := blocks[t.kind] // open refuses others
	data := make([]byte, len(dst)/k.numbers*k.bytes)
	if _, err := t.in.ReadAt(data, t.at); err != nil {
		return err
	}
	return read(t.kind, dst, data)
}
