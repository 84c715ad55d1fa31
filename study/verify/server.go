package verify

import (
	"context"
	"fmt"
	"strconv"

	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// logitMargin is how far the logit of a server's token may be below the best logit, which is about half the probability.
// make e2e SUITE=interop checks that llama.cpp stays within this margin.
const logitMargin = 0.7

const (
	// checkedTokens is the number of tokens that are checked in each answer.
	checkedTokens = 32
	// spareTokens are requested in addition, so that a shorter answer cannot have been cut off by max_tokens.
	spareTokens = 4
)

// Answer is a server's answer to a probe.
type Answer struct {
	Probe string `json:"probe"`
	Text  string `json:"text"`
	predict.Fit
}

func (r *Result) checkServer(ctx context.Context, env run.Env, m *predict.Model, probes []predict.Probe, s Server) error {
	tuned := predict.Prober{Model: m, Probes: probes}
	room, err := tuned.Room()
	switch {
	case err != nil:
		return fmt.Errorf("OpenAI's protocol is for generative models: %v", err)
	case !r.Passed:
		r.warn("the server is not asked: its answers would be checked by a model that has failed")
		return nil
	case room <= spareTokens:
		return fmt.Errorf("the longest probe leaves room for %d tokens in the model's context; expected more than %d",
			max(0, room), spareTokens)
	}

	tokens := min(checkedTokens, room-spareTokens)
	texts, err := s.answers(ctx, env, probes, tokens+spareTokens)
	if err != nil {
		return err
	}

	env.Progress("checking the answers", 0, 0)
	fits, err := tuned.Follow(ctx, texts, tokens, logitMargin)
	if err != nil {
		return err
	}
	r.addAnswers(probes, texts, fits)

	if err := r.compareWithBase(ctx, tuned, texts, tokens); err != nil {
		r.warn("it is not known whether the probes tell the model from its base: %v", err)
	}
	return ctx.Err()
}

func (r *Result) addAnswers(probes []predict.Probe, texts []string, fits []predict.Fit) {
	tokens := 0
	gap := 0.0
	for i, fit := range fits {
		r.Answers = append(r.Answers, Answer{Probe: probes[i].Input(), Text: texts[i], Fit: fit})
		tokens += fit.Tokens
		gap = max(gap, fit.Gap)
	}

	if wrong := misfits(fits); wrong > 0 {
		r.add("server", false, "%d of %d answers are not this model's", wrong, len(fits))
	} else {
		r.add("server", true, "all %d answers are this model's: %d tokens, at most %.2f below the best logit (%g is allowed)",
			len(fits), tokens, gap, logitMargin)
	}
}

// misfits counts the answers that the model could not have generated.
func misfits(fits []predict.Fit) int {
	n := 0
	for _, fit := range fits {
		if !fit.Fits {
			n++
		}
	}
	return n
}

// compareWithBase extends the server's check. If the check has passed, it adds whether the base model would pass
// too. If it has failed, it adds whether the server runs the base model. tokens is the checked length of an answer.
func (r *Result) compareWithBase(ctx context.Context, tuned predict.Prober, texts []string, tokens int) error {
	m, err := tuned.Model.Base(ctx)
	if err != nil {
		return err
	}

	base := predict.Prober{Model: m, Probes: tuned.Probes}
	check := &r.Checks[len(r.Checks)-1]
	judge := base
	if check.Passed {
		if texts, err = base.Answers(ctx, tokens+spareTokens); err != nil {
			return err
		}
		judge = tuned
	}

	fits, err := judge.Follow(ctx, texts, tokens, logitMargin)
	if err != nil {
		return err
	}

	switch wrong := misfits(fits); {
	case check.Passed && wrong == 0:
		r.warn("the probes cannot tell the model from its base, which would pass too; " +
			"set the recipe's probes to questions that are closer to the task")
	case check.Passed:
		check.Text += fmt.Sprintf("; the base model would fail %d", wrong)
	case wrong == 0:
		check.Text += "; all are the base model's"
	default:
		check.Text += "; nor are they the base model's: look at the server's weights, chat template and sampling"
	}
	return nil
}

// wrongAnswers returns a table of the answers that do not fit, or nil.
func (r *Result) wrongAnswers() *report.Table {
	t := &report.Table{Head: []string{"probe", "the server's answer", "this model's, up to the difference"}, Texts: 3}
	for _, a := range r.Answers {
		if !a.Fits {
			t.Rows = append(t.Rows, []string{quoted(a.Probe, 30), quoted(a.Text, len(a.Wanted)+15), quoted(a.Wanted, len(a.Wanted))})
		}
	}

	if t.Rows == nil {
		return nil
	}
	return t
}

// quoted returns the first n characters of a text, safe for a terminal.
func quoted(text string, n int) string {
	if runes := []rune(text); len(runes) > n {
		text = string(runes[:n]) + "…"
	}
	return strconv.Quote(text)
}
