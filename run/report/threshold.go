package report

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model/inspect"
)

// thresholdLines says by which threshold the model has decided, unless that is the usual one.
func thresholdLines(s metrics.Scores) []string {
	if s.Threshold == 0 || s.Threshold == job.DefaultThreshold || len(s.Labels) < 2 {
		return nil
	}
	what := "a label"
	if !s.Task.HasLabelLists() {
		what = strconv.Quote(s.Labels[1])
	}
	return []string{fmt.Sprintf("%s is predicted if its probability is above the threshold %g", what, s.Threshold)}
}

// thresholdUsage returns the text that applies a result's threshold to the model of usage; "" if it stores none.
func thresholdUsage(r inspect.Report, task tasks.Task, name, base string) string {
	if r.Threshold == 0 {
		return ""
	}
	tokenizer := name
	if r.Kind == inspect.Adapter {
		tokenizer = cmp.Or(base, "BASE MODEL")
	}
	decision := fmt.Sprintf("labels[1] if logits.softmax(-1)[1] > %g else labels[0]", r.Threshold)
	if task.HasLabelLists() {
		decision = fmt.Sprintf("[label for label, p in zip(labels, logits.sigmoid()) if p > %g]", r.Threshold)
	}
	var labels []string
	for _, label := range r.Labels {
		labels = append(labels, strconv.Quote(label))
	}
	lines := []string{
		"", "The threshold is in `carillon.json`. transformers does not read it, so apply it to the probabilities:", "",
		"```python",
		"from transformers import AutoTokenizer", "",
		fmt.Sprintf("tokenizer = AutoTokenizer.from_pretrained(%q)", tokenizer),
		fmt.Sprintf("labels = [%s]", strings.Join(labels, ", ")),
		`inputs = tokenizer("Some text", return_tensors="pt", return_token_type_ids=False)`,
		"logits = model.eval()(**inputs).logits[0]",
		"print(" + decision + ")",
		"```", "",
	}
	return strings.Join(lines, "\n")
}
