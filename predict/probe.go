package predict

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/predict/infer"
	"carillon/run"
	"carillon/shard"
)

// Probe is a test input in a model's format, with the model's outputs for it. Probes are stored in verify.json.
type Probe struct {
	Text     string   `json:"text,omitempty"`
	Text2    string   `json:"text2,omitempty"`
	Words    []string `json:"words,omitempty"`
	Messages []Turn   `json:"messages,omitempty"` // a conversation, which replaces Text

	Kwargs job.Kwargs `json:"chat_template_kwargs,omitempty"` // the chat template's variables for rendering Messages

	// Outputs are the logits of a classifier, a number, an embedding, or a language model's mean loss on the
	// tokens of the input.
	Outputs []float64 `json:"outputs"`
}

// Turn is a message of a probe's conversation.
type Turn struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

// defaultTexts are the inputs of the default probes. They come from no dataset, so publishing them leaks no data.
var defaultTexts = []string{
	"Who are you?",
	"What is a bell for?",
	"My order is late. What now?",
	"Name three rivers.",
	"Thanks, that was great!",
	"How much is 17 plus 25?",
	"Why does it rain?",
	"Tell me about your day.",
}

// maxProbes limits the time that probes take, and the size of their file.
const maxProbes = 100

// ReadProbes reads the records of a file as probes, still without outputs, for a model with the given task and
// input format. If file is "", it returns the default probes.
func ReadProbes(ctx context.Context, env run.Env, file string, task tasks.Task, format job.InputFormat) (probes []Probe, err error) {
	if file == "" {
		return defaultProbes(format), nil
	}

	inputs, err := Reader{Env: env, Task: task, Input: format}.ReadInputs(ctx, job.Dataset{Path: file})
	if err != nil {
		return nil, fmt.Errorf("probes: %w", err)
	}
	if len(inputs) > maxProbes {
		return nil, job.BadInput(fmt.Errorf("probes: %s has %d records; expected at most %d", file, len(inputs), maxProbes))
	}

	for _, in := range inputs {
		in = in.As(format)
		if in.Problem != "" || in.Text == "" {
			return nil, job.BadInput(fmt.Errorf("probes: %s: %s", in.From, cmp.Or(in.Problem, "the text is empty")))
		}
		probes = append(probes, probeOf(in, format))
	}
	return probes, nil
}

// defaultProbes returns a probe for each of defaultTexts. If the model reads several columns, probe i has text i in
// the first column, text i+1 in the second, and so on.
func defaultProbes(format job.InputFormat) (probes []Probe) {
	for i, text := range defaultTexts {
		in := schema.Input{Text: text}
		if t := format.ColumnTemplate(); t != "" {
			in.Text = t.Fill(func(column string) string {
				offset := slices.Index(t.Columns(), column)
				return defaultTexts[(i+offset)%len(defaultTexts)]
			})
		} else if format.Text2 != "" {
			in.Text2 = defaultTexts[(i+1)%len(defaultTexts)]
		}

		probes = append(probes, probeOf(in, format))
	}
	return probes
}

func probeOf(in schema.Input, format job.InputFormat) Probe {
	text, messages := in.Prompt(format)
	if messages != nil && in.Text2 != "" {
		// An input with both a conversation and a second text is for a reward model: Text is the prompt, Text2 the answer.
		return Probe{Text: in.Text, Text2: in.Text2}
	}
	if messages == nil {
		return Probe{Text: format.WithSourcePrefix(text), Text2: in.Text2, Words: in.Words}
	}

	p := Probe{Kwargs: format.ChatTemplateKwargs}
	for _, message := range chat.WithSystem(format.System, messages) {
		p.Messages = append(p.Messages, Turn{Role: message.Role, Content: message.Content})
	}
	return p
}

// Input returns a probe's text, or its last message.
func (p Probe) Input() string {
	if len(p.Messages) > 0 {
		return p.Messages[len(p.Messages)-1].Content
	}
	return p.Text
}

// Prober runs a model on probes.
type Prober struct {
	Model  *Model
	Probes []Probe
}

// Outputs returns a copy of the probes with the model's outputs. The probes are padded to one shape, so at most one
// program is compiled.
func (p Prober) Outputs(ctx context.Context) ([]Probe, error) {
	if err := p.Model.CheckOpen(); err != nil {
		return nil, err
	}

	compute := p.losses
	if !p.Model.Task.PredictsTokens() {
		compute = p.logits
	}
	outputs, err := compute(ctx)
	if err != nil {
		return nil, err
	}

	probes := slices.Clone(p.Probes)
	for i, row := range outputs {
		probes[i].Outputs = row
		if slices.ContainsFunc(row, notFinite) {
			return nil, fmt.Errorf("the outputs for probe %d are %v; expected finite numbers", i+1, row)
		}
	}
	return probes, nil
}

func (p Prober) logits(ctx context.Context) ([][]float64, error) {
	inputs := make([]schema.Input, len(p.Probes))
	for i, probe := range p.Probes {
		inputs[i] = schema.Input{Text: probe.Text, Text2: probe.Text2, Words: probe.Words}
	}
	outputs, _, err := p.Model.head.outputs(ctx, run.Env{}, inputs, p.Model.Input)
	return outputs, err
}

// losses returns a language model's mean loss on the tokens of each probe. For an encoder-decoder model, the probe is
// both input and target. The rows are padded to a power of two, as in an evaluation, to reuse its compiled programs.
func (p Prober) losses(ctx context.Context) (losses [][]float64, err error) {
	const minLength = 16

	m := p.Model
	rows := make([]shard.Example, len(p.Probes))
	longest := minLength
	for i, r := range p.requests() {
		tokens, err := r.Tokens()
		if err != nil {
			return nil, fmt.Errorf("probe %d: %w", i+1, err)
		}

		tokens = tokens[max(0, len(tokens)-m.Network.Context()):]
		rows[i] = shard.Example{Tokens: tokens, Labels: tokens}
		longest = max(longest, len(tokens))
	}
	powerOfTwo := 1 << bits.Len(uint(longest-1))
	length := min(powerOfTwo, m.Network.Context())

	session, err := m.Network.Session()
	if err != nil {
		return nil, err
	}

	for _, row := range rows {
		loss, _, err := session.Evaluate(Pad(m, row, length, length), nil)
		if err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		losses = append(losses, []float64{float64(loss) / float64(max(1, len(row.Tokens)))})
	}
	return losses, nil
}

func (p Prober) requests() []infer.Request {
	requests := make([]infer.Request, len(p.Probes))
	for i, probe := range p.Probes {
		requests[i] = infer.Request{Model: p.Model.Network, Prompt: probe.Text}
		for _, turn := range probe.Messages {
			requests[i].Messages = append(requests[i].Messages, chat.Message{Role: turn.Role, Content: turn.Content})
		}
	}
	return requests
}

// Fit says how closely a text matches a model's greedy answer.
type Fit = infer.Fit

// Answers returns a language model's greedy answers to the probes, of at most n tokens.
func (p Prober) Answers(ctx context.Context, n int) (texts []string, err error) {
	if err := p.Model.CheckGenerates(); err != nil {
		return nil, err
	}

	answers, err := infer.Generate(ctx, p.requests(), infer.GenerationConfig{MaxNewTokens: n})
	for _, a := range answers {
		texts = append(texts, a.Reasoning+a.Text)
	}
	return texts, err
}

// Follow verifies the answers that a different engine, such as llama.cpp, gave to the probes. It feeds the model each
// of the texts (teacher forcing). A text fits if each of its first n tokens has a logit within margin of the best one.
func (p Prober) Follow(ctx context.Context, texts []string, n int, margin float64) ([]Fit, error) {
	if err := p.Model.CheckGenerates(); err != nil {
		return nil, err
	}
	return p.Model.Network.Follow(ctx, p.requests(), texts, n, margin)
}

// Room returns how many tokens a language model can generate after the longest probe, before its context is full.
func (p Prober) Room() (int, error) {
	if err := p.Model.CheckGenerates(); err != nil {
		return 0, err
	}

	longest := 0
	for _, r := range p.requests() {
		tokens, err := r.Tokens()
		if err != nil {
			return 0, err
		}

		// In a decoder-only model, the prompt and the answer share the context.
		if p.Model.Task.Output() == tasks.NextTokens {
			longest = max(longest, len(tokens))
		}
	}
	return p.Model.Network.Context() - longest, nil
}
