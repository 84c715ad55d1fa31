package nn

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/job/tasks"
)

// Head holds the fields of a config.json that describe the model's head.
type Head struct {
	Architectures []string                   `json:"architectures"` // the model's class names in transformers
	NumLabels     int                        `json:"num_labels"`    // set in older files; newer ones have only id2label
	ID2Label      map[string]json.RawMessage `json:"id2label"`
	ProblemType   string                     `json:"problem_type"`
}

// These are the suffixes of the classifiers' class names in transformers.
const (
	ForSequences = "ForSequenceClassification"
	ForTokens    = "ForTokenClassification"
)

// multiLabelProblem is the problem_type of a classifier that assigns several labels to a text.
const multiLabelProblem = "multi_label_classification"

// HeadTask returns the task_type that the model's head is for, or "" if it is not a classification head.
func (h Head) HeadTask() tasks.Task {
	switch {
	case h.hasClassSuffix(ForTokens):
		return tasks.TokenCls
	case !h.hasClassSuffix(ForSequences):
		return ""
	case h.count() == 1:
		return tasks.Regression
	case h.ProblemType == multiLabelProblem:
		return tasks.MultiLabel
	}
	return tasks.SeqCls
}

// hasClassSuffix reports whether one of the model's class names has the suffix.
func (h Head) hasClassSuffix(suffix string) bool {
	return slices.ContainsFunc(h.Architectures, func(class string) bool { return strings.HasSuffix(class, suffix) })
}

// classifies reports whether the model has a classifier's head.
func (h Head) classifies() bool { return h.HeadTask() != "" }

// problemFits reports whether Carillon has a task for this head's combination of problem_type and number of labels.
func (h Head) problemFits() bool {
	if h.hasClassSuffix(ForTokens) {
		// A token classifier has no problem_type.
		return h.count() > 1
	}
	return h.ProblemType == "" || h.ProblemType == h.HeadTask().HF().ProblemType
}

// computedHeads lists the supported heads, by the part of their class name after "For".
var computedHeads = []string{
	"CausalLM", "MaskedLM", "PreTraining", "ConditionalGeneration", "SequenceClassification", "TokenClassification",
}

// Other returns a description of the model's head if Carillon does not support it, for example
// "BertForQuestionAnswering", and "" otherwise. A job can still start from such a model, and drops the head.
func (h Head) Other() string {
	for _, class := range h.Architectures {
		_, purpose, ok := strings.Cut(class, "For")
		isUnsupported := (ok && !slices.Contains(computedHeads, purpose)) || strings.HasSuffix(class, "DoubleHeadsModel")

		switch {
		case isUnsupported:
			return class
		case h.classifies() && !h.problemFits():
			return fmt.Sprintf("%s with %d labels", cmp.Or(h.ProblemType, class), h.count())
		}
	}
	return ""
}

// Classes returns the names of a classifier's classes, by index. A regression model has one name, and a model
// without a supported classification head has none. Missing names default to LABEL_0 and so on, as in transformers.
func (h Head) Classes() []string {
	if !h.classifies() || h.Other() != "" {
		return nil
	}

	names := make([]string, h.count())
	for i := range names {
		names[i] = h.name(i)
		if names[i] == "" || len(names) != len(h.ID2Label) {
			names[i] = fmt.Sprintf("LABEL_%d", i)
		}
	}
	return names
}

// Outputs returns the number of a classifier's outputs, or 0 for other models.
func (h Head) Outputs() int {
	if !h.classifies() || h.Other() != "" {
		return 0
	}
	return h.count()
}

// count returns the number of labels as transformers does.
func (h Head) count() int { return cmp.Or(max(0, h.NumLabels), len(h.ID2Label), 2) }

// name returns the name of a class in id2label, or "".
func (h Head) name(i int) (name string) {
	_ = json.Unmarshal(h.ID2Label[strconv.Itoa(i)], &name) // A value that is missing or not a string gives "".
	return name
}

// Bare reports whether config.json names exactly one architecture, and that one has no head, such as BertModel.
func (h Head) Bare() bool {
	if len(h.Architectures) != 1 {
		return false
	}

	class := h.Architectures[0]
	return strings.HasSuffix(class, "Model") && !strings.HasSuffix(class, "LMHeadModel")
}

// problemTypes are the values of problem_type in transformers.
var problemTypes = []string{
	tasks.Regression.HF().ProblemType,
	tasks.SeqCls.HF().ProblemType,
	multiLabelProblem,
}

// Check refuses a classifier's head that transformers could not have made.
func (h Head) Check(check *ConfigCheck) {
	if !h.classifies() {
		return
	}

	n := h.count()
	check.Size("the number of labels", n, 1, 1<<16)
	check.Refuse(h.ProblemType != "" && !slices.Contains(problemTypes, h.ProblemType),
		"problem_type is %q with %d labels; expected one of %q", h.ProblemType, n, problemTypes)
}
