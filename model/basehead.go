package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/families"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model/sentence"
	"carillon/nn"
)

// headUse says whether a task reuses the head of a base model that was already fine-tuned for classification, regression or anything
// other than language modelling.
type headUse uint8

const (
	noHead       headUse = iota // The base model has no such head.
	keptHead                    // The task starts from the head.
	widenedHead                 // The head's only output becomes the logit of class 1. The logit of class 0 starts at zero.
	replacedHead                // The task uses a new head, or the language model head.
)

// useOfHead decides whether the base model's head is kept or replaced.
func (t task) useOfHead(arch families.Architecture) headUse {
	own := ownTask(arch)
	sameOutputs := t.name.Output() == own.name.Output() && t.outputs == own.outputs
	isBinary := t.name == tasks.SeqCls && slices.Equal(t.labels, []string{"0", "1"})

	switch {
	case arch.Describe().OtherHead != "":
		return replacedHead
	case own.outputs == 0:
		return noHead
	case t.pooledHead:
		return replacedHead
	case sameOutputs && sameClasses(own.labels, t.labels) && !t.newHead:
		return keptHead
	case own.name.Output() == tasks.Number && isBinary:
		// The base model is a cross-encoder with one output, and sigmoid(output) is its probability of class 1. The
		// logits (0, output) give the same probability under softmax, so the classifier starts with the same predictions.
		return widenedHead
	}
	return replacedHead
}

// classifierFor returns the classifier that the base model applies to its sentence embeddings (its pooled head). It
// returns nil if the job needs a new classifier, for example because the number of classes differs.
func (m *Model) classifierFor(t task, settings Settings) (*sentence.Classifier, error) {
	ignoresBaseHead := settings.NewHead || settings.ReinitWeights || settings.InitFrom != ""
	if !t.modules.HasClassifier || ignoresBaseHead {
		return nil, nil
	}

	c, err := sentence.ReadClassifier(m.dir)
	if err != nil {
		return nil, err
	}

	if len(c.Bias) != t.outputs || c.Inputs() != t.vectorWidth(m.config.Width) {
		return nil, nil
	}
	return c, nil
}

// vectorWidth returns the length of a row's embedding, given the hidden size of the transformer. For a row with a pair
// of texts, it returns the length of their combined features: both embeddings, their difference and their cosine.
func (t task) vectorWidth(transformer int) int {
	if t.pairs {
		return sentence.PairWidth(t.modules.Width(transformer))
	}
	return t.modules.Width(transformer)
}

// fromBaseClassifier returns the values of the named parameter in the classifier that the base model applies to its
// sentence embeddings. It returns nil if the job does not start from that classifier, or the parameter is not in it.
func (t task) fromBaseClassifier(name string) []float32 {
	if t.baseClassifier == nil {
		return nil
	}

	for _, tensor := range t.baseClassifier.Tensors(sentence.HeadModule) {
		if tensor.Name == name {
			return tensor.Data
		}
	}
	return nil
}

// sameClasses reports whether two label lists of equal length can name the same classes. Case is ignored, and
// placeholder names such as LABEL_0 match any names.
func sameClasses(a, b []string) bool {
	return slices.EqualFunc(a, b, strings.EqualFold) || numbered(a) || numbered(b)
}

// numbered reports whether labels are 0, 1, … or LABEL_0, LABEL_1, ….
func numbered(labels []string) bool {
	for i, label := range labels {
		if strings.TrimPrefix(label, "LABEL_") != strconv.Itoa(i) {
			return false
		}
	}
	return true
}

// checkOrder returns an error if the job lists the same labels as the base model, but in a different order. The job
// could then not reuse the trained head.
func (t task) checkOrder(own task) error {
	sorted := func(labels []string) []string { return slices.Sorted(slices.Values(labels)) }
	isReordered := !slices.Equal(t.labels, own.labels) && slices.Equal(sorted(t.labels), sorted(own.labels))

	if t.name.Output() == own.name.Output() && isReordered {
		return fmt.Errorf("the base model is %v, and the job's task is %v: the labels are in another order; "+
			"list the recipe's labels in the base model's order", own, t)
	}
	return nil
}

// headNote returns a message that tells the user what happens to the base model's head, or "" without a head.
func (t task) headNote(arch families.Architecture, method job.Method) string {
	head := "the base model's head for " + cmp.Or(arch.Describe().OtherHead, ownTask(arch).String())

	switch {
	case t.baseClassifier != nil:
		return fmt.Sprintf("the base model's classifier is kept, and trained further for %v", t)
	case t.modules.HasClassifier:
		return fmt.Sprintf("the base model's classifier is not used: it does not fit %v", t)
	case t.baseHead == noHead:
		return ""
	case !t.name.HasHead() || method.Fitted:
		return head + " is not used"
	case t.baseHead == keptHead:
		return fmt.Sprintf("%s is kept, and trained further for %v", head, t)
	case t.baseHead == widenedHead:
		return head + " is kept: its output becomes the logit of class 1"
	case t.newHead && ownTask(arch).name.Output() == tasks.Number:
		return head + " is replaced by a new one: it is not known to predict in the unit of these targets"
	}
	return fmt.Sprintf("%s is replaced by a new one for %v", head, t)
}

// missingPooler returns the pooler parameters in decls that the model's files lack. For example, a BERT for
// question answering has no pooler.
func (m *Model) missingPooler(decls []nn.Decl) (missing []nn.Decl) {
	for _, d := range decls {
		if !m.options.ReinitWeights && strings.HasPrefix(d.Name, m.arch.Describe().Pooler+".") && !m.has(d.Name) {
			missing = append(missing, d)
		}
	}
	return missing
}

// NewPooler returns default values for the pooler layer, if the task needs one and the weights in dir lack it.
// Otherwise it returns nil.
func NewPooler(dir string, name tasks.Task, labels []string) (all []safetensors.Tensor, err error) {
	m, err := openForGraphs(dir, Options{})
	if err != nil {
		return nil, err
	}
	defer m.compute.Finalize()

	o, err := outlineOf(m.compute, m.arch, noMethod{}, task{name: name, outputs: max(1, len(labels))})
	for _, d := range m.missingPooler(o.decls) {
		all = append(all, neutralTensor(d))
	}
	return all, err
}

// neutralTensor returns the values of a frozen parameter that the base model's files lack. A vector has its
// constant initial value, and a weight [d, d] is the identity. Adapters do not store such a parameter, so its
// values must not depend on a job's seed.
func neutralTensor(d nn.Decl) safetensors.Tensor {
	t := safetensors.Tensor{Name: d.Name, Shape: d.Shape, Data: make([]float32, d.Size())}
	if len(d.Shape) == 1 {
		d.Init(rng.Key{}, t.Data)
		return t
	}

	for i := 0; i < len(t.Data); i += d.Shape[1] + 1 {
		t.Data[i] = 1
	}
	return t
}
