package feature

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/feature/linear"
	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model/infer"
)

// Classifier predicts a text's class, or a number, from its vector.
type Classifier struct {
	Format   int      `json:"format"`
	Task     string   `json:"task_type"`
	Base     string   `json:"base_model"`
	BaseHash string   `json:"base_sha256"`
	Pooling  string   `json:"pooling"`
	Kind     string   `json:"classifier"`
	Labels   []string `json:"labels"`
	C        float64  `json:"c"`
	Vectors  string   `json:"vectors"` // the key of the vectors that it was fitted to
	job.InputFormat
	layers []layer
}

// layer is y = W·x + b with W [out, in]; there is a tanh between two layers. For two
// classes there is one output, the score of the second: the first has 0.
type layer struct {
	in   int
	w, b []float64 // rounded to float32
}

func (c *Classifier) size() (n int) {
	for _, l := range c.layers {
		n += len(l.w) + len(l.b)
	}
	return n
}

// apply fills y with the outputs of x.
func (l layer) apply(x, y []float64) {
	for o := range l.b {
		sum := l.b[o]
		for i, w := range l.w[o*l.in:][:l.in] {
			sum += w * x[i]
		}
		y[o] = sum
	}
}

// outputs returns the last layer's outputs for a vector, which it changes.
func (c *Classifier) outputs(x []float64) []float64 {
	for i, l := range c.layers {
		if i > 0 {
			for k := range x {
				x[k] = math.Tanh(x[k])
			}
		}
		y := make([]float64, len(l.b))
		l.apply(x, y)
		x = y
	}
	return x
}

// scores returns a score for each class, or a regression's number, for a vector, which it changes.
func (c *Classifier) scores(x []float64) []float64 {
	y := c.outputs(x)
	if len(y) == 1 && c.Task != job.Regression { // of two classes, the first has the score 0
		return []float64{0, y[0]}
	}
	return y
}

// evaluate returns the loss on rows with labels as in a shard.
func (c *Classifier) evaluate(rows Rows, labels []int) infer.Loss {
	l := infer.Loss{Task: c.Task, Labels: c.Labels, Tokens: int64(rows.Len()), Examples: int64(rows.Len())}
	x := make([]float64, rows.Width())
	for i, label := range labels {
		rows.Row(i, x)
		y := c.scores(slices.Clone(x))
		if c.Task == job.Regression {
			squared := (y[0] - labelValue(label)) * (y[0] - labelValue(label))
			l.Sum, l.Batches = l.Sum+squared, append(l.Batches, infer.BatchLoss{Sum: squared, Tokens: 1})
			l.Add(labelValue(label), y[0])
			continue
		}
		l.Add(float64(label), float64(slices.Index(y, slices.Max(y))))
		l.Sum += floats.LogSumExp(y) - y[label]
		if len(y) == 2 {
			l.Scores = append(l.Scores, y[1]-y[0])
		}
	}
	return l
}

// labelValue returns the number that a regression's label encodes.
func labelValue(label int) float64 { return float64(math.Float32frombits(uint32(int32(label)))) }

// chooseLogistic fits a logistic regression. Cross-validation chooses its C, and gives the
// accuracy.
func chooseLogistic(rows Rows, labels []int, weights linear.Weights, classes int, seed uint64) ([]layer, float64, float64, error) {
	m, c, accuracy, err := linear.Choose(rows, labels, classes, weights, seed)
	if err != nil {
		return nil, 0, 0, err
	}
	l := layer{in: rows.Width()}
	for _, w := range m.W {
		l.w, l.b = append(l.w, w[:l.in]...), append(l.b, w[l.in])
	}
	return rounded(l), c, accuracy, nil
}

// chooseRidge fits a ridge regression. Cross-validation chooses its C, and gives the mean
// squared error.
func chooseRidge(rows Rows, labels []int, seed uint64) ([]layer, float64, float64, error) {
	targets := make([]float64, len(labels))
	for i, label := range labels {
		targets[i] = labelValue(label)
	}
	w, c, squared, err := linear.ChooseRidge(rows, targets, seed)
	if err != nil {
		return nil, 0, 0, err
	}
	n := rows.Width()
	return rounded(layer{n, w[:n], w[n:]}), c, squared, nil
}

// rounded rounds layers to float32, as the file has them, so that they predict the same
// after loading.
func rounded(layers ...layer) []layer {
	for _, l := range layers {
		for _, x := range [][]float64{l.w, l.b} {
			for i, v := range x {
				x[i] = float64(float32(v))
			}
		}
	}
	return layers
}

// The files of a classifier's directory.
const (
	infoFile    = "feature.json"
	weightsFile = "feature.safetensors"
)

// IsClassifier reports whether dir holds a classifier of this package.
func IsClassifier(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, infoFile))
	return dir != "" && err == nil
}

// names returns the names of the layers' tensors, without .weight and .bias.
func (c *Classifier) names() []string {
	if c.Kind == "mlp" {
		return []string{"hidden", "output"}
	}
	return []string{"output"}
}

// save writes the classifier to dir, infoFile last: that makes it a classifier's
// directory.
func (c *Classifier) save(dir string) error {
	c.Format = version
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var tensors []safetensors.Tensor
	for i, name := range c.names() {
		l := c.layers[i]
		tensors = append(tensors, safetensors.Tensor{Name: name + ".weight", Shape: []int{len(l.b), l.in}, Data: toFloat32(l.w)},
			safetensors.Tensor{Name: name + ".bias", Shape: []int{len(l.b)}, Data: toFloat32(l.b)})
	}
	facts, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	var weights bytes.Buffer
	if err := safetensors.Write(&weights, safetensors.F32, tensors); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(dir, infoFile)),
		durable.WriteFile(filepath.Join(dir, weightsFile), weights.Bytes(), 0o644),
		durable.WriteFile(filepath.Join(dir, infoFile), append(facts, '\n'), 0o644))
}

func toFloat32(x []float64) []float32 {
	y := make([]float32, len(x))
	for i, v := range x {
		y[i] = float32(v)
	}
	return y
}

// load reads a classifier's directory.
func load(dir string) (*Classifier, error) {
	data, err := bounded.ReadFile(filepath.Join(dir, infoFile), bounded.Config)
	if err != nil {
		return nil, err
	}
	c := &Classifier{}
	if err := json.Unmarshal(data, c); err != nil {
		return nil, fmt.Errorf("%s: %w", infoFile, err)
	}
	c.Task = cmp.Or(c.Task, job.SeqCls) // the only task when the file had no task_type
	if c.Format != version {
		return nil, fmt.Errorf("%s: format %d is not known; want %d", infoFile, c.Format, version)
	}
	files, err := safetensors.Open(filepath.Join(dir, weightsFile))
	if err != nil {
		return nil, err
	}
	return c, errors.Join(c.read(files), files.Close())
}

// read reads the layers.
func (c *Classifier) read(files *safetensors.Dir) error {
	shapes := map[string][]int{}
	for _, t := range files.Tensors() {
		shapes[t.Name] = t.Shape
	}
	for i, name := range c.names() {
		shape := shapes[name+".weight"]
		if len(shape) != 2 || !slices.Equal(shapes[name+".bias"], shape[:1]) || i > 0 && shape[1] != len(c.layers[i-1].b) {
			return fmt.Errorf("%s: %s.weight is %v and its bias %v; want [out, in] and [out]", weightsFile, name, shape, shapes[name+".bias"])
		}
		w, b := make([]float32, shape[0]*shape[1]), make([]float32, shape[0])
		if err := errors.Join(files.Float32(name+".weight", w), files.Float32(name+".bias", b)); err != nil {
			return err
		}
		c.layers = append(c.layers, layer{shape[1], toFloat64(w), toFloat64(b)})
	}
	want := 1
	if c.Task != job.Regression {
		want = linear.Outputs(len(c.Labels))
	}
	if n := len(c.layers[len(c.layers)-1].b); n != want {
		return fmt.Errorf("%s: %d outputs for %d labels", weightsFile, n, len(c.Labels))
	}
	return nil
}

func toFloat64(x []float32) []float64 {
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = float64(v)
	}
	return y
}

// recipe returns s changed so that its data is read for this classifier.
func (c *Classifier) recipe(s job.Spec) job.Spec {
	s.Method, s.TaskType, s.Labels = "feature", c.Task, c.Labels
	s.Feature = &job.Feature{Pooling: c.Pooling, Classifier: c.Kind}
	if c.Kind == ridge {
		s.Feature.Classifier = "logistic"
	}
	if s.BaseModel == "" {
		s.BaseModel = c.Base
	}
	return s
}
