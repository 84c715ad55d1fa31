// Package inspect describes a directory: an adapter, a base model, a classifier that was trained with
// `method: feature`, or the output of a run.
//
// Open recognises each kind by a file that it must have, and reports what its files say:
// the method, the base model, the tensors, and the hashes that identify them in jobs and
// exports. It computes nothing with the model and writes nothing.
//
// Any other directory is an error. A directory of a known kind that Carillon cannot load is described as far as
// possible, with the loader's error in Report.Problem.
package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"carillon/export"
	"carillon/internal/safetensors"
	"carillon/job/tasks"
)

// The kinds of directories.
const (
	Adapter    = "adapter"
	Model      = "model"
	Classifier = "classifier" // a classifier that was trained with `method: feature`
	// Words is a classifier without a language model. Only KindOf returns it as a kind: a Report lists such a
	// directory as a Classifier whose Method is Words.
	Words = "bag of words"
	Run   = "run"
)

// kinds lists the file that identifies each kind of directory. The first match counts.
var kinds = []struct{ file, kind string }{
	{"words.json", Words},
	{"feature.json", Classifier},
	{"adapter_config.json", Adapter},
	{"config.json", Model},
	{"store", Run},
}

// KindOf returns the kind of a directory, or "" if it is of no known kind.
func KindOf(dir string) string {
	for _, k := range kinds {
		if _, err := os.Stat(filepath.Join(dir, k.file)); err == nil {
			return k.kind
		}
	}
	return ""
}

// Report describes a directory. Fields that do not apply to its kind are empty.
type Report struct {
	Dir  string `json:"dir"`
	Kind string `json:"kind"`

	// These fields describe an adapter.
	Format string `json:"format,omitempty"` // the file layout: PEFT or AdapterHub
	Method string `json:"method,omitempty"`
	Base   string `json:"base_model,omitempty"` // the base model, as the adapter names it
	// Task and Labels are the task and the class names of a model or an adapter, spelled as in a recipe.
	Task   tasks.Task `json:"task_type,omitempty"`
	Labels []string   `json:"labels,omitempty"`
	// Threshold is the decision threshold that is stored with a classifier.
	Threshold float64 `json:"threshold,omitempty"`
	// Section holds an adapter's hyperparameters in the form of a recipe's section for the method, such as `lora:`.
	// For a classifier it holds the contents of feature.json.
	Section json.RawMessage `json:"section,omitempty"`
	// InitSHA256 is the hash that a recipe can give as init_sha256, to verify that it starts from exactly this adapter.
	InitSHA256 string `json:"init_sha256,omitempty"`

	// These fields describe a model.
	Family        string   `json:"model_type,omitempty"`
	Architectures []string `json:"architectures,omitempty"`
	Multimodal    bool     `json:"multimodal,omitempty"` // whether the model, or an adapter's base, has a vision tower
	Width         int      `json:"width,omitempty"`
	Depth         int      `json:"layers,omitempty"`
	Heads         int      `json:"heads,omitempty"`
	Context       int      `json:"context,omitempty"` // longest sequence, in tokens
	Vocab         int      `json:"vocab_size,omitempty"`
	Tokens        int      `json:"tokenizer_tokens,omitempty"`
	ChatTemplate  bool     `json:"chat_template,omitempty"`
	BaseBits      int      `json:"base_bits,omitempty"`   // the base model's quantization during training
	BaseSHA256    string   `json:"base_sha256,omitempty"` // identifies the base model in jobs

	// These fields describe the weights, if the directory has any.
	Parameters int      `json:"parameters,omitempty"` // number of parameters; shared tensors count once
	Bytes      int64    `json:"bytes,omitempty"`
	SHA256     string   `json:"sha256,omitempty"` // hash of the weights files, which a run records as adapter_sha256
	Tensors    []Tensor `json:"tensors,omitempty"`

	Jobs []Job `json:"jobs,omitempty"` // a run's jobs

	// Problem says why Carillon cannot load the directory. It is empty if there is no problem.
	Problem string `json:"problem,omitempty"`
}

// Tensor describes a tensor in a weights file.
type Tensor struct {
	Name  string `json:"name"`
	Type  string `json:"dtype"`
	Shape []int  `json:"shape"`
}

// Open describes a directory.
func Open(ctx context.Context, dir string) (Report, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return Report{}, err
	}
	if !info.IsDir() {
		return Report{}, fmt.Errorf("%s is a file; expected a directory", dir)
	}

	r := Report{Dir: dir}
	switch KindOf(dir) {
	case Words:
		r.Kind = Classifier
		r.Method = Words
	case Classifier:
		err = describeClassifier(&r)
	case Adapter:
		err = describeAdapter(&r)
	case Model:
		err = describeModel(&r)
	case Run:
		err = describeRun(ctx, &r)
	default:
		const known = "an adapter (adapter_config.json), a model (config.json), a classifier (feature.json) nor a run (store)"
		return Report{}, fmt.Errorf("%s is neither %s", dir, known)
	}
	if err != nil {
		return r, fmt.Errorf("%s: %w", dir, err)
	}
	return r, nil
}

// readWeights adds the tensors in the directory's weights files, and their hash.
func (r *Report) readWeights() error {
	files, err := export.WeightsFiles(r.Dir)
	if err != nil {
		return err
	}

	for _, file := range files {
		if err := r.addWeights(file); err != nil {
			return err
		}
	}

	if len(files) > 0 {
		r.SHA256, err = export.WeightsSHA256(r.Dir)
	}
	return err
}

func (r *Report) addWeights(path string) (err error) {
	f, err := safetensors.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	for _, t := range f.Tensors() {
		r.Tensors = append(r.Tensors, Tensor{Name: t.Name, Type: string(t.DType), Shape: t.Shape})
		r.Parameters += t.Size()
		r.Bytes += t.Bytes()
	}
	return nil
}

// setProblem stores err in r.Problem, unless err is nil or an earlier problem is already recorded.
func (r *Report) setProblem(err error) {
	if err != nil && r.Problem == "" {
		r.Problem = err.Error()
	}
}
