package data

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// This file reads the texts on which a language model's forgetting is measured: the files of the recipe key watch.

// general is the sample on which forgetting is measured by default: ordinary paragraphs, each below a question that
// it answers. Never train on it.
//
//go:embed general.txt
var general string

// WatchedFile holds the records of a watched file.
type WatchedFile struct {
	Examples []schema.Example
	Source   *Source  // nil for the built-in sample
	Notes    []string // what the user should know about how the file was read
}

// ReadWatched reads one of spec.Watched, for a task that predicts tokens. spec must be resolved. It tries the column settings of the
// training data first.
func ReadWatched(ctx context.Context, spec job.Spec, file string, env Env) (WatchedFile, error) {
	if file == job.WatchGeneral {
		return WatchedFile{Examples: generalSample(spec.TaskType, spec.Input)}, nil
	}

	r, err := recipe.New("", job.Dataset{Path: file}).With("on_bad_row="+spec.OnBadRow, "val_set_size=0")
	if err != nil {
		return WatchedFile{}, err
	}

	settings := ReadSettingsOf(r.Spec())
	settings.TaskType = spec.TaskType
	settings.Like = spec.Input.Dataset
	if spec.TaskType.ComparesAnswers() {
		settings.TaskType = tasks.CausalLM
		settings.Like = nil
	}

	c, err := Read(ctx, settings, KindOfFormat(settings.TaskType, spec.Input.IsChat()), env)
	if bad, ok := errors.AsType[*DatasetError](err); ok {
		return WatchedFile{}, job.NotFixable(bad.Err) // The recipe has no keys for this file's columns.
	}
	if err != nil {
		return WatchedFile{}, job.NotFixable(err)
	}

	examples, err := c.Examples(ctx)
	if err != nil {
		return WatchedFile{}, err
	}
	if len(examples) == 0 {
		return WatchedFile{}, fmt.Errorf("%s has no complete record", file)
	}

	for _, x := range examples {
		if !Accepts(settings.TaskType, x.Type, settings.TaskType == tasks.Seq2SeqLM) {
			return WatchedFile{}, NotWatchable(x)
		}
	}

	source := c.Sources()[0]
	notes := c.Notes()
	if source.Reading.Guessed && len(source.Reading.Columns) > 1 {
		notes = append(notes, source.String())
	}
	return WatchedFile{Examples: examples, Source: &source, Notes: notes}, nil
}

// NotWatchable returns the error for an example on which a language model's forgetting cannot be measured.
func NotWatchable(x schema.Example) error {
	return fmt.Errorf("%s is a record of type %s; forgetting is measured on texts, or on prompts with one answer", x.From, x.Type)
}

// KindOfFormat returns the kind of model that records are read for, given a trained model's task, and whether it reads conversations.
func KindOfFormat(task tasks.Task, isChat bool) tasks.Base {
	switch {
	case task.Output() == tasks.TargetTokens:
		return tasks.EncoderDecoder
	case isChat && (task.Output() == tasks.NextTokens || task == tasks.Reward):
		return tasks.ChatModel
	case task.Output() == tasks.NextTokens:
		return tasks.Decoder
	}
	return tasks.Encoder
}

// generalSample returns the built-in texts in the form that a job trains on: prompts with completions, conversations,
// or plain texts.
func generalSample(task tasks.Task, input job.InputFormat) (examples []schema.Example) {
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
		examples = append(examples, x)
	}
	return examples
}

// TokenizeWatched tokenizes a random sample of examples that has about maxTokens tokens. It ignores the length limits of m.Input,
// which were chosen to fit the training data.
func TokenizeWatched(ctx context.Context, examples []schema.Example, m Evaluated, maxTokens int) ([]Tokens, error) {
	m.Input.MaxLength = 0
	m.Input.MaxTargetLength = 0
	m.ContextLength = min(m.ContextLength, max(maxTokens, textRowLength)) // No single row may need much more than the whole sample.

	tokens, err := TokenizeEach(ctx, examples, m)
	if err != nil {
		return nil, err
	}

	KeepSample(tokens, maxTokens, fmt.Sprint("beyond watch_tokens ", maxTokens))
	return tokens, nil
}

// KeepSample removes all rows but a random sample, which depends on no seed, and ends with the row that reaches maxTokens tokens.
// An example that loses all of its rows gets the reason why, and one that loses some counts as truncated. KeepSample reports whether
// it has removed any row.
func KeepSample(all []Tokens, maxTokens int, why string) (hasRemoved bool) {
	budget := maxTokens

	for k := range all {
		x := &all[shard.EvalOrder(k, len(all))]
		if x.LeftOut == "" && budget <= 0 {
			*x = Tokens{LeftOut: why}
			hasRemoved = true
		}

		for i, row := range x.Rows {
			if budget <= 0 {
				x.Rows = x.Rows[:i]
				x.Cut = true
				hasRemoved = true
				break
			}
			budget -= len(row.Tokens)
		}
	}
	return hasRemoved
}

// WatchedSample counts what the nodes measure of a watched file. Records is the sum of Examples and all counts in LeftOut.
type WatchedSample struct {
	Records, Examples int
	Tokens            int            // tokens with a loss
	Cut               int            // examples that were truncated
	LeftOut           map[string]int // the other records, by reason
}

// addWatched adds the rows of the watched files.
func (t *Tokenized) addWatched(ctx context.Context, spec job.Spec, m Model) error {
	// The nodes' memory is planned for rows of the job's own length.
	maxLength := min(m.ContextLength-m.VirtualTokens, max(spec.SequenceLen, textRowLength))
	evaluated := Evaluated{Task: spec.TaskType, Input: spec.Input, Tokenizer: m.Tokenizer, ContextLength: maxLength}

	for i, file := range m.Watched {
		tokens, err := TokenizeWatched(ctx, file.Examples, evaluated, spec.WatchTokens)
		if err != nil {
			return err
		}

		sample := WatchedSample{Records: len(tokens), LeftOut: map[string]int{}}
		if err := sample.addUnread(file.Source); err != nil {
			return err
		}

		for _, x := range tokens {
			sample.add(spec.TaskType, x)
			for _, row := range x.Rows {
				row.Validation = true
				row.Watched = true
				row.Dataset = i
				t.watchedRows = append(t.watchedRows, row)
			}
		}

		if sample.Examples == 0 {
			t.Report.ModelWarnings = append(t.Report.ModelWarnings,
				fmt.Sprintf("forgetting is not measured on %s: no record can be measured; the first, %s: %s",
					spec.Watched()[i], file.Examples[0].From, tokens[0].LeftOut))
		}
		t.Watched = append(t.Watched, sample)
	}
	return nil
}

// addUnread counts the records of a file that have not become examples. source may be nil.
func (s *WatchedSample) addUnread(source *Source) error {
	if source == nil {
		return nil
	}

	bad, incomplete, err := source.LeftOut()
	for why, n := range map[string]int{BadRecord: len(bad), IncompleteRecord: len(incomplete)} {
		if n > 0 {
			s.Records += n
			s.LeftOut[why] = n
		}
	}
	return err
}

// These are the reasons why an evaluation leaves out the records of Source.LeftOut.
const (
	BadRecord        = "bad record"
	IncompleteRecord = "a value is missing"
)

func (s *WatchedSample) add(task tasks.Task, x Tokens) {
	if x.LeftOut != "" {
		s.LeftOut[x.LeftOut]++
		return
	}

	s.Examples++
	if x.Cut {
		s.Cut++
	}

	for _, row := range x.Rows {
		s.Tokens += countTrained(row)

		// No position predicts the first token.
		if task.Output() == tasks.NextTokens && (row.Labels == nil || row.Labels[0] != shard.Ignore) {
			s.Tokens--
		}
	}
}

// WatchedTokens returns the number of tokens that each evaluation reads for the watched files.
func (t *Tokenized) WatchedTokens() (n int) {
	for _, row := range t.watchedRows {
		n += len(row.Tokens)
	}
	return n
}
