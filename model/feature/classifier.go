package feature

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/feature/linear"
	"carillon/nn"
	"carillon/shard"
)

// Classifier predicts a class, a set of labels or a number from the vector of a text. For token classification,
// it predicts a word's class from the vector of the word's first token.
type Classifier struct {
	Format    int               `json:"format"`
	Task      tasks.Task        `json:"task_type"`
	Base      string            `json:"base_model"`
	BaseHash  string            `json:"base_sha256"`
	BaseBits  int               `json:"base_bits,omitempty"` // quantization of the base model: 4 or 8 bits, or 0 for none
	Pooling   string            `json:"pooling"`
	Kind      tasks.LinearModel `json:"classifier"`
	Labels    []string          `json:"labels"`
	C         float64           `json:"c"`                   // inverse regularization strength
	Threshold float64           `json:"threshold,omitempty"` // decision threshold of a binary or multi-label classifier
	job.InputFormat

	// The outputs are weights·x + bias, with weights [outputs, width]. A binary classifier has a single output, the
	// score of the second class. The score of the first class is fixed at 0.
	weights, bias []float32
}

// The files of a classifier's directory, and their version.
const (
	infoFile    = "feature.json"
	weightsFile = "feature.safetensors"
	format      = 1
)

// trainClassifier fits a classifier or a regression, and writes it.
func (t *training) trainClassifier(ctx context.Context) (r Result, err error) {
	examples := make([]shard.Example, t.Data.Len())
	for i := range examples {
		examples[i] = t.Data.Example(i)
	}

	encoded, err := t.encode(ctx, examples)
	if err != nil {
		return r, err
	}
	defer encoded.Close()

	baseHash, err := t.Base.Hash()
	if err != nil {
		return r, err
	}

	vectors, targets := t.labeled(examples, encoded.Texts)
	settings := t.Settings
	c := &Classifier{
		Format:      format,
		Task:        settings.TaskType,
		Base:        hub.Portable(settings.BaseModel),
		BaseHash:    hex.EncodeToString(baseHash[:]),
		BaseBits:    settings.BaseBits(),
		Pooling:     PoolingOf(settings),
		Labels:      settings.Labels,
		InputFormat: settings.Input,
	}
	r.Summary, err = c.fit(vectors, targets, settings, linear.Search{Seed: settings.Seed})
	if err != nil {
		return r, fmt.Errorf("fit a classifier: %w", err)
	}

	r.Trainable = len(c.weights) + len(c.bias)
	r.Loss = c.meanLoss(vectors, targets)
	r.Speed = t.speed
	r.SHA256, err = c.save(t.Out)
	return r, err
}

// labeled returns the vectors to fit and their labels. There is one vector for each text, or in token
// classification one for the first token of each word.
func (t *training) labeled(examples []shard.Example, texts [][]float32) (vectors Vectors, labels [][]int32) {
	for i, x := range examples {
		if t.Settings.TaskType.PerText() {
			vectors = append(vectors, texts[i])
			labels = append(labels, x.Labels)
			continue
		}

		for at, label := range x.Labels {
			if label >= 0 {
				vectors = append(vectors, texts[i][at*t.Base.Width:][:t.Base.Width])
				labels = append(labels, []int32{label})
			}
		}
	}

	return vectors, labels
}

// target returns an example's class index, or its target value in a regression. Shards store labels as int32, so for
// a regression, labels[0] holds the bits of a float32.
func (c *Classifier) target(labels []int32) float64 {
	if c.Task.Output() == tasks.Number {
		return float64(math.Float32frombits(uint32(labels[0])))
	}
	return float64(labels[0])
}

// labelSet converts a list of label indexes to a multi-hot vector.
func (c *Classifier) labelSet(labels []int32) []bool {
	has := make([]bool, len(c.Labels))
	for _, label := range labels {
		has[label] = true
	}
	return has
}

// fitLabelSets fits one logistic regression for each label, and returns a summary of the cross-validation.
func (c *Classifier) fitLabelSets(vectors linear.Rows, labels [][]int32, search linear.Search) (string, error) {
	sets := make([][]bool, len(labels))
	for i := range sets {
		sets[i] = c.labelSet(labels[i])
	}

	w, strength, loss, err := linear.ChooseEach(vectors, sets, search)
	if err != nil {
		return "", err
	}

	c.set(strength, w)
	return fmt.Sprintf("a logistic regression for each label with C %g, loss %.4f in cross-validation", strength, loss), nil
}

// fit fits the weights, and returns a summary of the cross-validation.
func (c *Classifier) fit(vectors linear.Rows, labels [][]int32, settings model.Settings, search linear.Search) (string, error) {
	if c.Task == tasks.MultiLabel {
		return c.fitLabelSets(vectors, labels, search)
	}

	targets := make([]float64, len(labels))
	for i := range targets {
		targets[i] = c.target(labels[i])
	}

	if c.Task.LinearModel() == tasks.Ridge {
		w, strength, mse, err := chooseRidge(vectors, targets, settings.TargetScale, search)
		if err != nil {
			return "", err
		}
		c.set(strength, [][]float64{w})
		return fmt.Sprintf("ridge regression with C %g, mean squared error %.6g in cross-validation", strength, mse), nil
	}

	classes := make([]int, len(targets))
	for i, target := range targets {
		classes[i] = int(target)
	}
	m, strength, loss, err := linear.Choose(vectors, classes, len(c.Labels), settings.ClassWeights, search)
	if err != nil {
		return "", err
	}
	c.set(strength, m.W)

	measured := "loss"
	if len(settings.ClassWeights) > 0 {
		measured = "class-weighted loss"
	}
	return fmt.Sprintf("logistic regression with C %g, %s %.4f in cross-validation", strength, measured, loss), nil
}

// chooseRidge fits a ridge regression, and returns its weights, its C and its mean squared error in cross-validation.
// The solver stops when the gradient falls below a fixed threshold, which would happen too early with very small
// targets. The targets are therefore standardized, and the results are converted back to the original scale.
func chooseRidge(
	vectors linear.Rows, targets []float64, scale job.Scale, search linear.Search,
) (w []float64, strength, mse float64, err error) {
	standardized := make([]float64, len(targets))
	for i, y := range targets {
		standardized[i] = scale.Standardize(y)
	}

	w, strength, mse, err = linear.ChooseRidge(vectors, standardized, search)
	if err != nil {
		return nil, 0, 0, err
	}

	intercept := len(w) - 1
	floats.Scale(scale.Factor(), w[:intercept])
	w[intercept] = scale.InUnit(w[intercept])
	return w, strength, mse * scale.Factor() * scale.Factor(), nil
}

// set stores the result of a fit. Each row holds the weights of one output, followed by its bias.
func (c *Classifier) set(strength float64, rows [][]float64) {
	c.Kind = c.Task.LinearModel()
	c.C = strength

	for _, row := range rows {
		for _, w := range row[:len(row)-1] {
			c.weights = append(c.weights, float32(w))
		}
		c.bias = append(c.bias, float32(row[len(row)-1]))
	}
}

// Width returns the length of the vectors that the classifier takes.
func (c *Classifier) Width() int { return len(c.weights) / len(c.bias) }

// Outputs returns a score for each class, or a regression's number, for a vector of Width numbers.
func (c *Classifier) Outputs(vector []float32) (outputs []float64) {
	if len(c.Labels) > len(c.bias) {
		// A binary classifier stores no weights for its first class.
		outputs = []float64{0}
	}

	for o, bias := range c.bias {
		sum := float64(bias)
		for i, w := range c.weights[o*len(vector):][:len(vector)] {
			sum += float64(float64(w) * float64(vector[i]))
		}
		outputs = append(outputs, sum)
	}
	return outputs
}

func (c *Classifier) meanLoss(vectors Vectors, targets [][]int32) (sum float64) {
	for i, labels := range targets {
		vector := vectors[i]
		if c.Task == tasks.MultiLabel {
			sum += metrics.LabelSetLoss(c.Outputs(vector), c.labelSet(labels))
		} else {
			sum += metrics.ExampleLoss(c.Outputs(vector), c.target(labels))
		}
	}
	return sum / float64(len(targets))
}

// save writes the classifier to dir, and returns the SHA-256 of its weights.
func (c *Classifier) save(dir string) (string, error) {
	var weights bytes.Buffer
	tensors := []safetensors.Tensor{
		{Name: "output.weight", Shape: []int{len(c.bias), c.Width()}, Data: c.weights},
		{Name: "output.bias", Shape: []int{len(c.bias)}, Data: c.bias},
	}
	if err := safetensors.Write(&weights, safetensors.F32, tensors); err != nil {
		return "", err
	}
	hash := fmt.Sprintf("%x", sha256.Sum256(weights.Bytes()))

	err := exportdir.Write(dir, exportdir.Classifier, func(tmp string) error {
		if err := durable.WriteFile(filepath.Join(tmp, weightsFile), weights.Bytes(), 0o644); err != nil {
			return err
		}
		return c.writeInfo(tmp)
	})
	return hash, err
}

func (c *Classifier) writeInfo(dir string) error {
	info, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, infoFile), append(info, '\n'), 0o644)
}

// WriteThreshold changes the threshold of the classifier in dir.
func WriteThreshold(dir string, threshold float64) error {
	c, err := Load(dir)
	if err != nil {
		return err
	}

	c.Threshold = threshold
	return c.writeInfo(dir)
}

// Load reads a classifier's directory.
func Load(dir string) (*Classifier, error) {
	text, err := bounded.ReadFile(filepath.Join(dir, infoFile), bounded.Config)
	if err != nil {
		return nil, err
	}

	c := &Classifier{}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("%s: %w", infoFile, err)
	}
	err = errors.Join(job.CheckBaseBits(c.BaseBits), job.CheckStoredThreshold(c.Threshold), c.CheckEmbeddings())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", infoFile, err)
	}

	isPooled := c.Pooling != nn.NoPooling
	switch {
	case c.Format != format:
		return nil, fmt.Errorf("%s: unknown format %d; expected %d", infoFile, c.Format, format)
	case c.Kind == "" || c.Kind != c.Task.LinearModel():
		return nil, fmt.Errorf("%s: classifier %q does not fit task_type %q", infoFile, c.Kind, c.Task)
	case isPooled != c.Task.PerText():
		return nil, fmt.Errorf("%s: pooling %q with task_type %s; expected %s if words have classes, and only then",
			infoFile, c.Pooling, c.Task, nn.NoPooling)
	}

	files, err := safetensors.Open(filepath.Join(dir, weightsFile))
	if err != nil {
		return nil, err
	}
	err = c.read(files)
	return c, errors.Join(err, files.Close())
}

// read reads the weights, after checking their shapes against the task and the labels.
func (c *Classifier) read(files *safetensors.Dir) error {
	shapes := map[string][]int{}
	for _, t := range files.Tensors() {
		shapes[t.Name] = t.Shape
	}

	outputs := 0
	switch c.Task.Output() {
	case tasks.Number:
		outputs = 1
	case tasks.ClassSet:
		outputs = len(c.Labels)
	case tasks.OneClass, tasks.TokenClasses:
		outputs = linear.Outputs(len(c.Labels))
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens, tasks.Vector:
		return fmt.Errorf("task %s has no linear classifier", c.Task)
	}

	shape := shapes["output.weight"]
	weightFits := len(shape) == 2 && shape[0] == outputs && outputs >= 1
	if !weightFits || !slices.Equal(shapes["output.bias"], shape[:1]) {
		return fmt.Errorf("%s: output.weight is %v and its bias %v; expected [%d, width] and [%[4]d] for %d labels",
			weightsFile, shape, shapes["output.bias"], outputs, len(c.Labels))
	}

	c.weights = make([]float32, shape[0]*shape[1])
	c.bias = make([]float32, shape[0])
	return errors.Join(files.Float32("output.weight", c.weights), files.Float32("output.bias", c.bias))
}

// Fit fits the linear model of a task to features that the caller supplies, such as TF-IDF vectors, with a quick search
// for the regularization strength. labels holds each row's class indexes, or for a regression the bits of a float32.
// The result has no base model, and is only meant for calling Scores.
func Fit(rows linear.Rows, labels [][]int32, settings model.Settings) (*Classifier, error) {
	c := &Classifier{Task: settings.TaskType, Labels: settings.Labels}
	_, err := c.fit(rows, labels, settings, linear.Search{Seed: settings.Seed, Quick: true})
	return c, err
}

// Scores returns, for each row, the logit of each class, or a regression's predicted value.
func (c *Classifier) Scores(rows linear.Rows) [][]float64 {
	m := linear.Model{Classes: max(1, len(c.Labels))}
	for o, bias := range c.bias {
		var row []float64
		for _, w := range c.weights[o*c.Width():][:c.Width()] {
			row = append(row, float64(w))
		}
		m.W = append(m.W, append(row, float64(bias)))
	}

	scores := make([][]float64, rows.Len())
	for i := range scores {
		scores[i] = m.Scores(rows, i)
	}
	return scores
}
