package eval

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/predict"
	"carillon/run"
)

// general is the sample on which forgetting is measured by default: ordinary paragraphs, each below a question that
// it answers. Never train on it.
//
//go:embed general.txt
var general string

// ReadWatched reads a file that the recipe key `watch` lists. It needs no loaded model. spec must be resolved.
// It fails if the records are for another task.
func ReadWatched(ctx context.Context, env run.Env, spec job.Spec, file string) (*Data, error) {
	if file == job.WatchGeneral {
		return generalSample(spec.TaskType, spec.Input), nil
	}

	r := reader{
		Reader: predict.Reader{Env: env, Task: spec.TaskType, Labels: spec.Labels, Input: spec.Input},
		name:   "the model",
	}
	if r.Task.ComparesAnswers() {
		r.Task = tasks.CausalLM
		r.hasChatTemplate = r.Input.IsChat()
		r.Input.Dataset = nil
	}

	d, err := r.readFile(ctx, job.Dataset{Path: file}, "on_bad_row="+spec.OnBadRow)
	if err != nil {
		return nil, job.NotFixable(err)
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(fmt.Errorf("%s has no complete record", file))
	}

	// Remove the length limits, which were chosen to fit the training data, and might truncate these texts.
	if r.Task.PredictsTokens() {
		d.settings.Input.MaxLength = 0
		d.settings.Input.MaxTargetLength = 0
	}

	task, err := r.taskOf(d)
	if err != nil {
		return d, job.BadInput(err)
	}
	return d, job.BadInput(checkWatchable(task, d))
}

func checkWatchable(task tasks.Task, d *Data) error {
	if task.ComparesAnswers() {
		x := d.Examples[0]
		return fmt.Errorf("%s is a record of type %s; forgetting is measured on texts, or on prompts with one answer", x.From, x.Type)
	}
	return nil
}

// generalSample returns the built-in texts in the form that a job trains on: prompts with completions, conversations,
// or plain texts. It adds neither the job's system message nor the job's prompt prefix.
func generalSample(task tasks.Task, input job.InputFormat) *Data {
	d := &Data{}
	for i, part := range strings.Split(strings.TrimSpace(general), "\n\n") {
		question, answer, _ := strings.Cut(part, "\n")

		var x schema.Example
		switch {
		case task == tasks.Seq2SeqLM:
			x = schema.Example{Type: schema.TypeSeq2Seq, Prompt: question, Completion: answer}
		case input.IsChat():
			x = schema.Example{
				Type:     schema.TypeMessages,
				Messages: []chat.Message{{Role: "user", Content: question}, {Role: "assistant", Content: answer}},
			}
		default:
			x = schema.Example{Type: schema.TypeText, Text: answer}
		}

		x.From = fmt.Sprint("the general sample, paragraph ", i+1)
		d.Examples = append(d.Examples, x)
	}
	return d
}

// hasPrompts reports whether a language model can answer some of the records.
func (d *Data) hasPrompts() bool {
	return slices.ContainsFunc(d.Examples, func(x schema.Example) bool {
		_, _, _, ok := x.Question()
		return ok
	})
}
