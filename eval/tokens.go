package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/metrics"
	"carillon/predict"
	"carillon/predict/infer"
)

// tokenScorer scores a language model: by its loss on tokens, and by its answers if it has generated any.
type tokenScorer struct{}

func (tokenScorer) measure(ctx context.Context, m subject, r *Result, options Options) error {
	return lossMeter{model: m.Model}.evaluate(ctx, r, options)
}

func (t tokenScorer) score(r *Result, s *metrics.Scores) {
	for _, o := range r.measured() {
		s.Tokens += o.Tokens
	}

	s.Values.Set(metrics.Perplexity, math.Exp(r.losses().Value()))
	t.scorePredictions(r, s)
}

func (tokenScorer) scorePredictions(r *Result, s *metrics.Scores) {
	var answers []string
	var references [][]string
	for i, askers := range r.Answered() {
		first := askers[0]
		answers = append(answers, job.WithoutReasoning(first.Prediction.Answer))

		references = append(references, nil)
		for _, o := range askers {
			_, _, reference, _ := o.Example.Question()
			reference = strings.TrimSuffix(strings.TrimSpace(reference), o.ending)
			references[i] = append(references[i], job.WithoutReasoning(reference))
			references[i] = append(references[i], o.Example.References...)
		}

		if first.Prediction.AnswerTruncated {
			s.CutAnswers++
		}
	}

	s.Answers = len(answers)
	if s.Answers > 0 {
		maps.Copy(s.Values, metrics.OfTexts(answers, references))
		maps.Copy(s.Values, questionScores(r))
	}
}

// questionScores returns SQuAD's metrics if all answered records list their references, and otherwise nil.
func questionScores(r *Result) metrics.Values {
	var answers []string
	var references [][]string
	for _, o := range slices.Concat(r.Answered()...) {
		if o.Example.References == nil {
			return nil
		}

		answers = append(answers, job.WithoutReasoning(o.Prediction.Answer))
		references = append(references, o.Example.References)
	}
	return metrics.OfQuestions(answers, references)
}

// evaluateAnswers generates answers to the first options.Answers distinct prompts, and stores them in the outcomes. It
// changes m's network, so m must be a copy from forData.
func evaluateAnswers(ctx context.Context, m *predict.Model, r *Result, options Options) error {
	var requests []infer.Request
	var askers [][]*Outcome // the outcomes that share each request
	config := infer.GenerationConfig{KeepUnparsedCalls: true}
	requestOf := map[string]int{} // the index in requests, by Outcome.question

	// Set the maximum length of an answer. An answer may be cut off earlier if it fills the model's context.
	m.Network.Input.AnswerLength = cmp.Or(options.MaxNewTokens, m.Input.AnswerLength)

	for _, out := range r.measured() {
		prompt, conversation, reference, hasPrompt := out.Example.Question()
		if !hasPrompt {
			continue
		}

		i, known := requestOf[out.question()]
		if !known {
			if len(requests) == options.Answers {
				continue
			}

			i = len(requests)
			requestOf[out.question()] = i
			askers = append(askers, nil)
			requests = append(requests, infer.Request{Model: m.Network, Prompt: prompt, Conversation: conversation})
		}

		askers[i] = append(askers[i], out)
		out.ending = specialEnding(m.Network.Tokenizer(), reference)
		config.DefaultLength = max(config.DefaultLength, len(m.Network.Tokenizer().Encode(reference, nil))+1)
	}

	// Answers are generated in batches, so the progress counts those that have begun.
	begun := map[int]bool{}
	config.OnText = func(request int, _ string) {
		if !begun[request] {
			begun[request] = true
			m.Env().Progress("answering", len(begun), len(requests))
		}
	}
	config.OnReasoning = config.OnText

	m.Env().Progress("answering", 0, len(requests))
	predictions, err := m.Generator().Answer(ctx, requests, config)
	if bad, ok := errors.AsType[*infer.PromptError](err); ok {
		return job.BadInput(fmt.Errorf("%s: the prompt %s", askers[bad.Prompt][0].Example.From, bad.Reason))
	}
	if err != nil {
		return err
	}

	for i, p := range predictions {
		for _, out := range askers[i] {
			out.Answered = true
			out.Prediction.Answer = p.Answer
			out.Prediction.AnswerTruncated = p.AnswerTruncated
			out.Prediction.Reasoning = p.Reasoning
		}
	}
	return nil
}

// specialEnding returns the stop token that a text ends with, or "".
func specialEnding(tok *tokenizer.Tokenizer, text string) string {
	tokens := tok.Encode(strings.TrimSpace(text), nil)
	if n := len(tokens); n > 0 && slices.Contains(tok.StopTokens(), tokens[n-1]) {
		return tok.Token(tokens[n-1])
	}
	return ""
}
