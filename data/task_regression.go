package data

import (
	"cmp"
	"fmt"
	"math"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

func init() {
	addEncoder(tasks.Regression, numberEncoder)
}

// numberEncoder is for tasks that predict a number for a text, or for two texts. Labels are int32, so a row's only label
// holds the bit pattern of the number as a float32.
var numberEncoder = encoder{
	types:    []string{schema.TypeRegression},
	encode:   encodeNumber,
	count:    countNumber,
	warnings: pairWarnings,
	preview:  previewNumber,
	describe: describeNumbers,
}

func encodeNumber(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	return t.tokenizeLabeled(x, []int32{int32(math.Float32bits(float32(x.Value)))})
}

func countNumber(r *Report, x schema.Example, _ tokenizedExample) {
	if x.Validation {
		return
	}

	if r.Examples == 0 {
		r.Values.Min = x.Value
		r.Values.Max = x.Value
	}
	r.Values.Min = min(r.Values.Min, x.Value)
	r.Values.Max = max(r.Values.Max, x.Value)
	r.Values.Sum += x.Value
}

func previewNumber(_ *Tokenized, _ int, p *PreviewRow) {
	p.Value = float64(math.Float32frombits(uint32(p.Labels[0])))
}

func describeNumbers(r Report) (d description) {
	if r.Examples == 0 {
		return d
	}

	text := fmt.Sprintf("from %.6g to %.6g, on average %.6g", r.Values.Min, r.Values.Max, r.Values.Sum/float64(r.Examples))
	if r.Scale.Std != 0 {
		text += fmt.Sprintf("; the loss counts errors in units of %.6g, predictions have the data's unit", r.Scale.Std)
	}
	d.lines = []reportLine{{name: "values", text: text}}

	if r.needsBias() {
		d.warn("the values vary little relative to their magnitude, and the head of a decoder has no bias that could add their mean: " +
			"use an encoder such as BERT, or method feature, or subtract the mean yourself")
	}
	return d
}

// TargetScale returns the mean and standard deviation by which a regression's training targets are normalized. A head
// without a bias cannot add the mean back, so its targets are only divided by their root mean square.
func (c *Corpus) TargetScale(headHasBias bool) (s job.Scale) {
	if headHasBias {
		s.Mean = float32(c.examples.meanOfTargets(func(y float64) float64 { return y }))
	}

	variance := c.examples.meanOfTargets(func(y float64) float64 { return (y - float64(s.Mean)) * (y - float64(s.Mean)) })
	s.Std = cmp.Or(float32(math.Sqrt(variance)), 1) // Avoid dividing by 0 if all targets are equal.
	return s
}

// meanOfTargets returns the mean of f(y) over the training targets y, which are first rounded to float32, as in the shard.
func (s exampleSet) meanOfTargets(f func(y float64) float64) float64 {
	sum := 0.0
	for _, x := range s {
		if !x.Validation {
			// On some processors, Go may fuse a multiplication in f and this addition into one FMA instruction, which rounds
			// differently. The outer conversion forbids that, so the result is the same on every machine.
			sum += float64(f(float64(float32(x.Value))))
		}
	}
	return sum / float64(max(1, len(s)-s.countValidation()))
}

// needsBias reports whether the targets lie so close together, far from 0, that a head without a bias can hardly
// tell them apart.
func (r Report) needsBias() bool {
	isNarrow := 5*(r.Values.Max-r.Values.Min) < math.Abs(r.Values.Sum)/float64(r.Examples)
	return r.Scale.Mean == 0 && !job.IsFitted(r.Method, r.Task) && isNarrow
}
