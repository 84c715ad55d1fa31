package verify

import (
	"context"
	"fmt"
	"strconv"

	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// logitMargin is the tolerance for a token that a server has generated. In the local model, the token's logit may be
// this far below the highest logit. 0.7 ≈ ln 2, so the token must be about half as likely as the best one, or more.
// `make e2e SUITE=interop` checks that llama.cpp stays within this margin.
const logitMargin = 0.7

const (
	// checkedTokens is the number of tokens that are checked in each answer.
	checkedTokens = 32

	// spareTokens is how many more tokens are requested than checked. Because of this reserve, an answer that ends
	// within the checked tokens was ended by the model, and not cut off by the request's max_tokens.
	spareTokens = 4
)

// Answer is a server's completion of a probe, which is a test prompt that is stored with the model.
type Answer struct {
	Probe string `json:"probe"`
	Text  string `json:"text"`
	predict.Fit
}

func (r *Result) checkServer(ctx context.Context, env run.Env, m *predict.Model, probes []predict.Probe, s Server) error {
	tuned := predict.Prober{Model: m, Probes: probes}
	room, err := tuned.Room()
	if err != nil {
		return fmt.Errorf("OpenAI's protocol is for generative models: %v", err)
	}

	if !r.Passed {
		r.warn("the server is not asked: its answers would be checked by a model that has failed")
		return nil
	}
	if room <= spareTokens {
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

	if n := misfits(fits); n > 0 {
		r.fail("server", "%d of %d answers are not this model's", n, len(fits))
	} else {
		r.pass("server", "all %d answers are this model's: %d tokens, at most %.2f below the best logit (%g is allowed)",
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

// compareWithBase uses the base model to interpret the check of the server, which must be the last in r.Checks. If
// the server has passed, it notes whether the base model would have passed too. If the server has failed, it notes
// whether the answers are the base model's. texts are those answers, and tokens is how many tokens of each are checked.
func (r *Result) compareWithBase(ctx context.Context, tuned predict.Prober, texts []string, tokens int) error {
	m, err := tuned.Model.Base(ctx)
	if err != nil {
		return err
	}

	base := predict.Prober{Model: m, Probes: tuned.Probes}
	check := &r.Checks[len(r.Checks)-1]
	if check.Passed {
		return r.checkBaseWouldFail(ctx, check, tuned, base, tokens)
	}

	// The server does not run the fine-tuned model. Find out whether it runs the base model instead.
	fits, err := base.Follow(ctx, texts, tokens, logitMargin)
	if err != nil {
		return err
	}

	if misfits(fits) == 0 {
		check.Text += "; all are the base model's"
	} else {
		check.Text += "; nor are they the base model's: look at the server's weights, chat template and sampling"
	}
	return nil
}

// checkBaseWouldFail puts the base model's answers through the check that the server has passed. If they pass too,
// the check proves little, and the result gets a warning.
func (r *Result) checkBaseWouldFail(ctx context.Context, check *Check, tuned, base predict.Prober, tokens int) error {
	texts, err := base.Answers(ctx, tokens+spareTokens)
	if err != nil {
		return err
	}
	fits, err := tuned.Follow(ctx, texts, tokens, logitMargin)
	if err != nil {
		return err
	}

	if n := misfits(fits); n > 0 {
		check.Text += fmt.Sprintf("; the base model would fail %d", n)
	} else {
		r.warn("the probes cannot tell the model from its base, which would pass too; " +
			"set the recipe's probes to questions that are closer to the task")
	}
	return nil
}

// wrongAnswers returns a table of the server's answers that the model could not have generated, or nil.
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
