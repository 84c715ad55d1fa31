package infer_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/internal/safetensors"
	"carillon/predict/infer"
)

// tiny makes a base model and an adapter of it.
func tiny(t *testing.T) (be *backend.Backend, base, adapter string) {
	t.Helper()
	be = backendtest.Go(t)
	dir := t.TempDir()
	base = filepath.Join(dir, "base")
	adapter = filepath.Join(dir, "adapter")

	if err := errors.Join(infertest.Base(be, base), infertest.Adapter(be, base, adapter, 1)); err != nil {
		t.Fatal(err)
	}
	return be, base, adapter
}

func openBase(t *testing.T, be *backend.Backend, dir string) *infer.Base {
	t.Helper()
	b, err := infer.OpenBase(be, dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// over returns a base with the adapter in dir, or alone if dir is "".
func over(t *testing.T, b *infer.Base, dir string) (a *infer.Model) {
	t.Helper()
	var err error
	if dir == "" {
		a, err = b.Alone("", nil)
	} else {
		a, err = b.WithAdapter(filepath.Base(dir), dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// open returns a model with a base of its own.
func open(t *testing.T, be *backend.Backend, base, adapter string) *infer.Model {
	t.Helper()
	return over(t, openBase(t, be, base), adapter)
}

// complete returns the texts that a model adds to prompts.
func complete(ctx context.Context, a *infer.Model, prompts []string, config infer.GenerationConfig) (texts []string, err error) {
	var requests []infer.Request
	for _, prompt := range prompts {
		requests = append(requests, infer.Request{Model: a, Prompt: prompt})
	}

	answers, err := infer.Generate(ctx, requests, config)
	for _, answer := range answers {
		texts = append(texts, answer.Text)
	}
	return texts, err
}

func TestCompleteDoesNotDependOnTheOtherPrompts(t *testing.T) {
	be, base, adapter := tiny(t)
	a := open(t, be, base, adapter)
	prompts := slices.Repeat([]string{"the bell", "rings"}, 9) // more than a batch
	texts, err := complete(t.Context(), a, prompts, infer.GenerationConfig{MaxNewTokens: 6})
	if err != nil {
		t.Fatal(err)
	}

	for i, text := range texts {
		if text != texts[i%2] {
			t.Errorf("prompt %d %q: got %q, before that %q", i, prompts[i], text, texts[i%2])
		}
	}

	_, err = complete(t.Context(), a, []string{strings.Repeat("zq", 40)}, infer.GenerationConfig{MaxNewTokens: 6})
	if err == nil || !strings.Contains(err.Error(), "context length of 64") {
		t.Errorf("a prompt longer than the context: %v", err)
	}
}

func TestTensorsThatDoNotFitAreNamed(t *testing.T) {
	be, base, adapter := tiny(t)
	info, tensors, err := export.Open(adapter)
	if err != nil {
		t.Fatal(err)
	}
	info.FanInFanOut = true
	name := tensors[0].Name

	extra := slices.Clone(tensors)
	for i := range 2 { // lora_A and lora_B
		extra[i].Name = strings.Replace(extra[i].Name, "h.0", "h.7", 1)
	}

	shape := slices.Clone(tensors)
	shape[0].Shape = []int{2, 1}
	shape[0].Data = []float32{0, 0}

	b := openBase(t, be, base)
	for want, tensors := range map[string][]safetensors.Tensor{
		name + " is missing":              tensors[2:],
		extra[0].Name + " is not trained": extra,
		name + " is [2 1], expected [":    shape,
	} {
		if _, err := export.Adapter(adapter, info, tensors); err != nil {
			t.Fatal(err)
		}
		if _, err := b.WithAdapter("wrong", adapter); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("err = %v; want %q", err, want)
		}
	}
}
