package plan

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/chat"
	"carillon/data/guess"
	"carillon/data/schema"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/infer"
	"carillon/run"
)

const (
	// selfVersion must rise whenever the same model and seed would give other examples, because these are cached.
	selfVersion = 1
	// selfTokens is the most tokens that the base model writes for an example.
	selfTokens = 64
)

// writeSelf lets the base model write the dataset self, if the recipe replays it, and adds it to the corpus.
func (p *Plan) writeSelf(ctx context.Context, env run.Env) error {
	if !slices.ContainsFunc(p.Spec.Datasets, job.Dataset.IsSelf) {
		return nil
	}
	if p.Spec.ReinitWeights {
		return errors.New("replay of self: with reinit_weights the model knows nothing that it could forget; leave one of the two out")
	}
	file, err := selfFile(ctx, env, p.Spec.BaseModel, p.Spec.Seed, p.Spec.BaseBits())
	if err == nil {
		p.self, err = os.ReadFile(file.Path)
	}
	if err != nil {
		return fmt.Errorf("replay of self: %w", err)
	}
	return p.corpus.ReadSelf(ctx, p.Spec, file, env)
}

// SaveSelf writes the examples that the base model has written for the plan to path, as JSON lines. Without any it does nothing.
func (p *Plan) SaveSelf(path string) error {
	if p.self == nil {
		return nil
	}
	return durable.WriteFile(path, p.self, 0o644)
}

// selfFile returns the file of a model's own examples in the user's cache. It writes them if they are not there.
func selfFile(ctx context.Context, env run.Env, dir string, seed uint64, bits int) (file job.Dataset, err error) {
	kind, err := model.KindOf(dir)
	if err != nil {
		return file, err
	}
	be, err := openCPU(ctx, env)
	if err != nil {
		return file, err
	}
	defer be.Close()
	w := selfWriter{env: env, seed: seed, bits: bits, isChat: kind == guess.ChatModel}
	if file.Type = schema.TypeText; w.isChat {
		file.Type = schema.TypeMessages
	}
	if file.Path, err = selfPath(dir, seed, bits, be.Kind()); err != nil {
		return file, err
	}
	if _, err = os.Stat(file.Path); errors.Is(err, fs.ErrNotExist) {
		env.Note("the base model writes the examples to replay, on the CPU; later runs with this model and seed find them in the cache")
		err = w.write(ctx, be, dir, file.Path)
	}
	return file, err
}

// openCPU opens XLA on the CPU, also on a machine with a GPU, because there all x86-64 processors write the same text. It opens
// the Go backend if the training takes that.
func openCPU(ctx context.Context, env run.Env) (*backend.Backend, error) {
	o := env.BackendOptions(0)
	if o.Name != backend.Go {
		o.Name = backend.CPU
	}
	be, err := backend.Open(ctx, o)
	if o.Name = backend.Go; err != nil && ctx.Err() == nil && cmp.Or(env.Backend, backend.Auto) == backend.Auto {
		env.Emit(run.Warning{Text: "the Go backend writes the examples of self, so a machine with XLA may write others: " + err.Error()})
		return backend.Open(ctx, o)
	}
	return be, err
}

// selfPath returns a path in the cache that is named after everything that decides the examples.
func selfPath(dir string, seed uint64, bits int, backendKind string) (string, error) {
	weights, err := model.HashDir(dir, model.Options{})
	cache, cacheErr := os.UserCacheDir()
	if err = cmp.Or(err, cacheErr); err != nil {
		return "", err
	}
	h := sha256.New()
	fmt.Fprintln(h, selfVersion, weights, seed, bits, backendKind, runtime.GOARCH, selfPrompts)
	for _, name := range model.TokenizerFiles {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // a model has only some of them
		fmt.Fprintln(h, name, sha256.Sum256(text))
	}
	cache = filepath.Join(cache, "carillon", "replay")
	return filepath.Join(cache, fmt.Sprintf("%x.jsonl", h.Sum(nil))), durable.MkdirAll(cache, 0o755)
}

// selfWriter samples examples from a base model: answers if it has a chat template, else plain texts.
type selfWriter struct {
	env    run.Env
	seed   uint64
	bits   int // of the base model, as in the training
	isChat bool
}

func (w selfWriter) write(ctx context.Context, be *backend.Backend, dir, path string) (err error) {
	base, err := infer.OpenBase(be, dir, w.bits)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, base.Close()) }()
	m, err := base.Alone(job.CausalLM, nil)
	if err != nil {
		return err
	}
	m.Input = job.InputFormat{} // the prompts are not of an earlier task
	text, err := w.sample(ctx, m)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, text, 0o644)
}

// sample returns a line of JSON for each prompt that fits the model's context and gets a text.
func (w selfWriter) sample(ctx context.Context, m *infer.Model) ([]byte, error) {
	config := infer.GenerationConfig{MaxNewTokens: min(selfTokens, m.Context()/2), Decoding: model.Decoding{Temperature: 1, TopK: 50, Seed: w.seed}}
	requests, err := w.requests(m, config)
	if err != nil {
		return nil, err
	}
	config.OnText = w.progress(len(requests), config.MaxNewTokens)
	answers, err := infer.Generate(ctx, requests, config)
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	for i, a := range answers {
		if strings.TrimSpace(a.Text) != "" {
			err = cmp.Or(err, e.Encode(selfRecord(requests[i], a)))
		}
	}
	if b.Len() == 0 {
		err = cmp.Or(err, errors.New("the base model writes only empty texts; replay a file instead"))
	}
	return b.Bytes(), err
}

// progress returns a function that reports how many pieces of text are written, of about one for each token.
func (w selfWriter) progress(texts, tokens int) func(int, string) {
	const what = "the base model writes examples to replay, tokens"
	done := 0
	w.env.Progress(what, 0, texts*tokens)
	return func(int, string) {
		if done++; done%tokens == 0 {
			w.env.Progress(what, min(done, texts*tokens), texts*tokens)
		}
	}
}

// requests returns the prompts that leave room for a text. It is an error if there are none.
func (w selfWriter) requests(m *infer.Model, config infer.GenerationConfig) (all []infer.Request, err error) {
	for _, p := range selfPrompts {
		r := infer.Request{Model: m, Prompt: p.opening}
		if w.isChat {
			r = infer.Request{Model: m, Conversation: chat.Conversation{Messages: []chat.Message{{Role: "user", Content: p.request}}}}
		}
		if err = r.Check(config, 0); err == nil {
			all = append(all, r)
		}
	}
	if all == nil {
		return nil, fmt.Errorf("the base model takes none of the prompts (%w); replay a file instead", err)
	}
	return all, nil
}

func selfRecord(r infer.Request, a infer.Answer) map[string]any {
	if r.Messages == nil {
		return map[string]any{"text": r.Prompt + a.Text, data.CutField: a.Cut}
	}
	messages := []map[string]string{{"role": "user", "content": r.Messages[0].Content}, {"role": "assistant", "content": a.Text}}
	return map[string]any{"messages": messages, data.CutField: a.Cut}
}
