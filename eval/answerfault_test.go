package eval

import (
	"fmt"
	"testing"

	"carillon/data/schema"
	"carillon/predict"
)

func TestAnswerFault(t *testing.T) {
	const empty, lacking = "all its answers are empty", "its answers never have the new tokens"

	for _, tt := range []struct {
		name                string
		references, answers []string
		truncated           bool
		want                string
	}{
		{"empty", []string{"yes", "no"}, []string{"", " \n"}, false, empty},
		{"one is not empty", []string{"yes", "no"}, []string{"", "no"}, false, ""},
		{"rightly empty", []string{"", "", "no"}, []string{"", "", ""}, false, ""},
		{"prose for labels", []string{"<a>", "<b>"}, []string{"Hello", "a"}, false, lacking},
		{"a wrong label", []string{"<a>", "<a>"}, []string{"<b>", "a"}, false, ""},
		{"a rare token", []string{"<a>", "x", "y"}, []string{"z", "x", "y"}, false, ""},
		{"cut before the token", []string{"because of that: <a>"}, []string{"since"}, true, ""},
		{"cut after the token", []string{"<a>"}, []string{"on"}, true, lacking},
		{"no answers", nil, nil, false, ""},
	} {
		var r Result
		for i, reference := range tt.references {
			r.Outcomes = append(r.Outcomes, Outcome{
				Example:    schema.Example{Prompt: fmt.Sprint(i), Completion: reference},
				Prediction: predict.Prediction{Answer: tt.answers[i], AnswerTruncated: tt.truncated},
				Answered:   true,
			})
		}

		if got := r.answerFault([]string{"<a>", "<b>"}); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
