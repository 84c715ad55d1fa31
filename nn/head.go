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
	Architectures []string                   `json:"architectures"` // names of its classes in transformers
	NumLabels     int                        `json:"num_labels"`    // in older files; newer ones have only id2label
	ID2Label      map[string]json.RawMessage `json:"id2label"`
	ProblemType   string                     `json:"problem_type"`
}

// Names in a config.json: the ends of classifiers' classes, and the problem_type for several labels.
const (
	ForSequences      = "ForSequenceClassification"
	ForTokens         = "ForTokenClassification"
	MultiLabelProblem = "multi_label_classification"
)

// HeadTask returns the task_type that the model's head is for, or "" if it is not a classification head.
func (h Head) HeadTask() tasks.Task {
	switch {
	case h.is(ForTokens):
		return tasks.TokenCls
	case !h.is(ForSequences):
		return ""
	case h.count() == 1:
		return tasks.Regression
	case h.ProblemType == MultiLabelProblem:
		return tasks.MultiLabel
	}
	return tasks.SeqCls
}

// is reports whether the name of one of the model's classes has that end.
func (h Head) is(end string) bool {
	return slices.ContainsFunc(h.Architectures, func(class string) bool { return strings.HasSuffix(class, end) })
}

// classifies reports whether the model has a classifier's head.
func (h Head) classifies() bool { return h.HeadTask() != "" }

// problemFits reports whether problem_type is one that a task computes, with this number of labels.
func (h Head) problemFits() bool {
	if h.is(ForTokens) { // it has no problem_type
		return h.count() > 1
	}
	return h.ProblemType == "" || h.ProblemType == h.HeadTask().HF().ProblemType
}

// computedHeads are the heads that a task computes, by what follows "For" in the name of their class.
var computedHeads = []string{
	"CausalLM", "MaskedLM", "PreTraining", "ConditionalGeneration", "SequenceClassification", "TokenClassification",
}

// Other describes a head that no task computes, such as that of BertForQuestionAnswering. It is "" for all other models.
// A job can start from such a model, and leaves the head out.
func (h Head) Other() string {
	for _, class := range h.Architectures {
		_, purpose, ok := strings.Cut(class, "For")
		switch {
		case ok && !slices.Contains(computedHeads, purpose), strings.HasSuffix(class, "DoubleHeadsModel"):
			return class
		case h.classifies() && !h.problemFits():
			return fmt.Sprintf("%s with %d labels", cmp.Or(h.ProblemType, class), h.count())
		}
	}
	return ""
}

// Classes returns the names of a classifier's classes by number: one name for a
// regression, none for other models. Missing names are Hugging Face's LABEL_0 and so on.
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
	_ = json.Unmarshal(h.ID2Label[strconv.Itoa(i)], &name) // "" if it is missing or not a string
	return name
}

// Bare reports whether the only class is a model without a head.
func (h Head) Bare() bool {
	return len(h.Architectures) == 1 && strings.HasSuffix(h.Architectures[0], "Model") &&
		!strings.HasSuffix(h.Architectures[0], "LMHeadModel")
}

// problemTypes are the values of problem_type in transformers.
var problemTypes = []string{
	tasks.Regression.HF().ProblemType,
	tasks.SeqCls.HF().ProblemType,
	MultiLabelProblem,
}

// Check refuses a classifier's head that transformers could not have made.
func (h Head) Check(wrong *ConfigCheck) {
	if !h.classifies() {
		return
	}
	n := h.count()
	wrong.Size("the number of labels", n, 1, 1<<16)
	wrong.Refuse(h.ProblemType != "" && !slices.Contains(problemTypes, h.ProblemType),
		"problem_type is %q with %d labels; expected one of %q", h.ProblemType, n, problemTypes)
}
