package model

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/nn"
	"carillon/shard"
)

// copyModel copies a model's directory with changed tensors.
func copyModel(t *testing.T, dir string, change func([]safetensors.Tensor) []safetensors.Tensor) string {
	t.Helper()
	files, err := safetensors.OpenDir(filepath.Join("testdata", dir))
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()

	var all []safetensors.Tensor
	for _, info := range files.Tensors() {
		x := safetensors.Tensor{Name: info.Name, Shape: info.Shape, Data: make([]float32, info.Size())}
		if err := files.Float32(info.Name, x.Data); err != nil {
			t.Fatal(err)
		}
		all = append(all, x)
	}

	var b bytes.Buffer
	if err := safetensors.Write(&b, safetensors.F32, change(all)); err != nil {
		t.Fatal(err)
	}

	out := withConfig(t, filepath.Join("testdata", dir), readFile(t, filepath.Join("testdata", dir, "config.json")))
	if err := os.WriteFile(filepath.Join(out, safetensors.SingleFile), b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	return out
}

// named returns the index of a tensor.
func named(all []safetensors.Tensor, name string) int {
	return slices.IndexFunc(all, func(x safetensors.Tensor) bool { return x.Name == name })
}

// A file may hold T5's embeddings under one name, under several, or only under a copy's
// name, but not only under the head's.
func TestEmbeddingsAreFoundUnderTheirCopies(t *testing.T) {
	const shared, copied = "shared.weight", "decoder.embed_tokens.weight"
	rename := func(name string) func([]safetensors.Tensor) []safetensors.Tensor {
		return func(x []safetensors.Tensor) []safetensors.Tensor {
			x[named(x, shared)].Name = name
			return x
		}
	}
	repeat := func(change float32) func([]safetensors.Tensor) []safetensors.Tensor {
		return func(x []safetensors.Tensor) []safetensors.Tensor {
			again := x[named(x, shared)]
			again.Name = copied
			again.Data = slices.Clone(again.Data)
			again.Data[5] += change
			return append(x, again)
		}
	}

	for _, tt := range []struct {
		name   string
		change func([]safetensors.Tensor) []safetensors.Tensor
		want   string
	}{
		{"under a copy's name", rename(copied), ""},
		{"twice", repeat(0), ""},
		{"twice, and they differ", repeat(1), copied + " differs from " + shared},
		{"under the head's name", rename("lm_head.weight"), shared + " is missing"},
	} {
		dir := copyModel(t, "t5", tt.change)
		m, err := Load(backendtest.Go(t), dir, Options{})
		if !errorMatches(err, tt.want) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
		if err != nil {
			continue
		}

		got := make([]float32, 256*32)
		i := slices.IndexFunc(m.params, nameIs(shared))
		if err := m.read(m.params, func(r reader) error { return r.value(m.params[i], got) }); err != nil || largest(got) == 0 {
			t.Errorf("%s: the embeddings are %v… (%v)", tt.name, got[:3], err)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A bare encoder can get a new classification head, but no masked-LM head: a random one
// would predict noise. Heads of other tasks in its file are no error.
func TestFilesWithOtherHeads(t *testing.T) {
	spec := Settings{
		Model:     job.Model{BaseModel: "testdata/bert-base"},
		Objective: job.Objective{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}},
		Tuning:    job.Tuning{Method: "full"},
	}
	if _, err := Inspect(spec); err != nil {
		t.Error(err)
	}

	spec.TaskType = tasks.MaskedLM
	spec.Labels = nil
	if _, err := Inspect(spec); err == nil || !strings.Contains(err.Error(), "needs the head of a language model") {
		t.Errorf("a bare encoder was accepted as a masked LM: %v", err)
	}

	// The pooler belongs to the classification head, but the base's file has it.
	m := openModel(t, backendtest.Go(t), "bert-base")
	if !m.has("bert.pooler.dense.weight") || m.has("classifier.weight") {
		t.Error("the base's parameters are not those of its file")
	}
}

func TestTasksMustFitTheArchitecture(t *testing.T) {
	for _, tt := range []struct {
		dir  string
		task tasks.Task
		want string
	}{
		{"t5", "", ""}, {"t5", tasks.Seq2SeqLM, ""},
		{"t5", tasks.CausalLM, "an encoder-decoder model supports only seq2seq_lm"},
		{"t5", tasks.SeqCls, "an encoder-decoder model supports only seq2seq_lm"},
		{"bert-cls", tasks.CausalLM, "this model is an encoder"},
		{"gpt2", tasks.MaskedLM, "masked_lm needs an encoder"},
		{"llama", tasks.Seq2SeqLM, "needs an encoder-decoder model"},
	} {
		spec := Settings{
			Model:     job.Model{BaseModel: "testdata/" + tt.dir},
			Objective: job.Objective{TaskType: tt.task},
			Tuning:    job.Tuning{Method: "full"},
		}
		_, err := Inspect(spec)
		if !errorMatches(err, tt.want) {
			t.Errorf("%s for %q: %v, want %q", tt.dir, tt.task, err, tt.want)
		}
	}
}

// Batches for a decoder are checked, and their fingerprint depends on the targets'
// length.
func TestDecoderBatches(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "t5")
	s, err := m.NewSession(Settings{Method: "full"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	good := openFixture(t, "t5/base").batch()
	for want, change := range map[string]func(*shard.Batch){
		"33 decoder tokens and 32 targets": func(in *shard.Batch) { in.Targets = in.Targets[1:] },
		"3 x 11 targets has 2 decoder":     func(in *shard.Batch) { in.DecoderTokens = in.DecoderTokens[:2] },
		"decoder: a batch of 3 x 0":        func(in *shard.Batch) { in.TargetLen = 0 },
		"token 256 in row 0": func(in *shard.Batch) {
			in.DecoderTokens = slices.Clone(in.DecoderTokens)
			in.DecoderTokens[3] = 256
		},
		"label -1 in row 1": func(in *shard.Batch) {
			in.Targets = slices.Clone(in.Targets)
			in.Targets[12] = -1
		},
	} {
		in := good
		change(&in)
		if _, _, err := s.Loss(in, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	a, err := s.fingerprint(2, []int{16}, 8, 7, 1)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := s.fingerprint(2, []int{16}, 9, 7, 1); err != nil || a == b {
		t.Errorf("targets of another length give the same fingerprint, %v", err)
	}

	good.Targets = nil // logits need no targets
	if logits, err := s.Logits(good); err != nil || len(logits) != 3*11*256 {
		t.Errorf("%d logits, %v", len(logits), err)
	}
}

func nameIs(name string) func(nn.Decl) bool {
	return func(d nn.Decl) bool { return d.Name == name }
}
