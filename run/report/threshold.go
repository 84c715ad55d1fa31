package report

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"carillon/internal/model/inspect"
	"carillon/job"
	"carillon/metrics"
)

// thresholdLines describes the model's decision threshold, unless that is the default.
func thresholdLines(s metrics.Scores) []string {
	isUsual := s.Threshold == job.DefaultThreshold && !s.CrossFitted
	if s.Threshold == 0 || isUsual || len(s.Labels) < 2 {
		return nil
	}

	what := "a label"
	if !s.Task.HasLabelLists() {
		what = strconv.Quote(s.Labels[1])
	}

	line := fmt.Sprintf("%s is predicted if its probability is above the threshold %g", what, s.Threshold)
	if s.CrossFitted {
		line += "; the validation set chose it, so the scores are cross-fitted"
	}
	return []string{line}
}

// thresholdUsage returns the part of a model card that shows how to apply the stored threshold in Python. It returns
// "" if the result stores no threshold.
func thresholdUsage(r inspect.Report, name, base string) string {
	if r.Threshold == 0 {
		return ""
	}

	tokenizer := name
	if r.Kind == inspect.Adapter {
		tokenizer = cmp.Or(base, "BASE MODEL")
	}

	lines := []string{
		"",
		"The threshold is in `carillon.json`. transformers does not read it, so apply it to the probabilities:",
		"",
		"```python",
		"from transformers import AutoTokenizer",
		"",
		fmt.Sprintf("tokenizer = AutoTokenizer.from_pretrained(%q)", tokenizer),
		`inputs = tokenizer("Some text", return_tensors="pt", return_token_type_ids=False)`,
		"logits = model.eval()(**inputs).logits[0]",
		decisionInPython(r) + "```",
		"",
	}
	return strings.Join(lines, "\n")
}
