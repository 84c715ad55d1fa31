package page

import (
	"context"
	"net/http"

	"carillon"
	"carillon/data/schema"
	"carillon/predict"
)

// Try shows a form in which the user can chat with a model, through page.js and the API. After a POST, it shows the
// model's output for the posted text next to that of the base model.
func (p *Pages) Try(w http.ResponseWriter, r *http.Request) error {
	if err := parseForm(r); err != nil {
		return err
	}

	f := facts{"Title": "Try a model", "Models": p.jobs.Models.List(), "Form": r.Form}
	if r.Method == http.MethodPost {
		err := p.jobs.Models.Use(r.Context(), r.Form.Get("model"), func(ctx context.Context, m *predict.Model) (err error) {
			in := schema.Texts(r.Form.Get("text"))
			in[0].Fields["system"] = r.Form.Get("system")
			f["Answers"], err = answersOf(ctx, m, in)
			return err
		})
		if err != nil {
			f["Error"] = p.plain(err.Error())
		}
	}

	return show(w, r, http.StatusOK, "try.html", f)
}

// answersOf returns a model's output for the input. For a generative model, it also returns the base model's output.
// The base model of a classifier cannot be queried, because it has no classification head.
func answersOf(ctx context.Context, m *predict.Model, in []schema.Input) ([]figure, error) {
	answer, err := answerOf(ctx, m, in)
	answers := []figure{{Name: "this model", Value: answer}}
	if err != nil {
		return answers, err
	}
	if !m.Task.Generates() || m.BaseName == "" {
		return answers, nil
	}

	base, err := m.Base(ctx)
	if err != nil {
		return answers, err
	}
	baseAnswer, err := answerOf(ctx, base, in)
	return append(answers, figure{Name: "base model", Value: baseAnswer}), err
}

func answerOf(ctx context.Context, m *predict.Model, in []schema.Input) (string, error) {
	all, err := m.PredictInputs(ctx, in, carillon.PredictOptions{})
	if err != nil {
		return "", err
	}
	return m.Describe(all[0]), nil
}
