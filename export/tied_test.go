package export

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/shard"
)

// In GPT-2, T5 and many others the token embeddings and the head have one weight. An adapter of PEFT that changes one of
// them, or both, gives the logits that PEFT gives (see testdata/tied.py), and so does the merged model.
func TestAdaptersOfTiedEmbeddings(t *testing.T) {
	dirs, err := filepath.Glob("testdata/tied/*")
	if err != nil || len(dirs) < 7 {
		t.Fatal(dirs, err)
	}

	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			var want struct {
				Base   string
				Logits [][]float64
			}
			text, err := os.ReadFile(filepath.Join(dir, "expected.json"))
			if err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(text, &want); err != nil {
				t.Fatal(err)
			}

			base := modelDir(want.Base)
			info, tensors, err := Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			if err := info.CheckBase(base, [32]byte{}); err != nil {
				t.Fatal(err)
			}
			checkLogits(t, "with the adapter", base, info.Settings, tensors, want.Logits)

			merged := filepath.Join(t.TempDir(), "merged")
			_, err = mergeFully(merged, base, dir)
			if want.Base == "t5" && info.LoRA.ModulesToSave != nil {
				message := fmt.Sprint(err)
				if !strings.Contains(message, "encoder.embed_tokens.weight") && !strings.Contains(message, "decoder.embed_tokens.weight") {
					t.Errorf("T5 has one table for encoder and decoder, so this cannot be merged; error %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			checkLogits(t, "merged", merged, Settings{}, nil, want.Logits)
		})
	}
}

// Method feature unties the output layer. The exported model computes what the training did, with the base's embeddings, and
// can be scaled back to the base. t5 scales the input of a tied head; t5-v1_1 has an untied one.
func TestExportOfAnOutputLayer(t *testing.T) {
	for name, task := range map[string]tasks.Task{
		"gpt2": tasks.CausalLM, "llama": tasks.CausalLM, "t5": tasks.Seq2SeqLM, "t5-v1_1": tasks.Seq2SeqLM,
	} {
		t.Run(name, func(t *testing.T) {
			base := modelDir(name)
			out := filepath.Join(t.TempDir(), "out")
			back := filepath.Join(t.TempDir(), "back")
			spec := Settings{
				TaskType: task,
				Tuning:   job.Tuning{Method: "feature"},
			}
			session := spec.ForSession()
			session.BaseModel = base
			facts, err := model.Inspect(session)
			if err != nil || len(facts.Trainables) != 1 {
				t.Fatalf("%v are trained, %v", facts.Trainables, err)
			}

			head := safetensors.Tensor{
				Name: "lm_head.weight", Shape: facts.Trainables[0].Shape, Data: make([]float32, facts.Vocab*facts.Width),
			}
			for i := range head.Data {
				head.Data[i] = float32(i%7-3) / 10
			}

			trained := []safetensors.Tensor{head}
			if _, err := mergeWeights(out, base, spec, trained, shardSize, nil); err != nil {
				t.Fatal(err)
			}
			checkLogits(t, "exported", out, Settings{}, nil, logitsOf(t, base, spec, trained))

			if _, err := ScaleModel(back, base, out, 0, MergeOptions{}); err != nil {
				t.Fatal(err)
			}
			checkLogits(t, "scaled to 0", back, Settings{}, nil, logitsOf(t, base, Settings{}, nil))
		})
	}
}

// PEFT also writes weights that it has not trained. They must be the base model's.
func TestUntrainedWeightsInAnAdapter(t *testing.T) {
	info, _, err := Open("testdata/tied/gpt2-lora-both")
	if err != nil || len(info.copies) == 0 {
		t.Fatalf("%d copies, %v", len(info.copies), err)
	}

	c := &info.copies[0]
	for _, tt := range []struct {
		change func()
		want   string
	}{
		{func() {}, ""},
		{func() { c.Data = slices.Clone(c.Data); c.Data[3]++ }, "differs from the base model's: the adapter is for"},
		{
			func() { c.Shape = []int{c.Shape[0] + 2, c.Shape[1]} },
			"has a row for each of 258 tokens, and the base model has 256 tokens: use the base model to which the tokens were added",
		},
		{func() { c.Shape = c.Shape[:1] }, "differs from the base model's"},
		{func() { c.Name = "other.weight" }, "tensor other.weight belongs to no parameter"},
	} {
		tt.change()
		err := info.CheckBase("../model/testdata/gpt2", [32]byte{})
		wantErr := tt.want != ""
		if (err != nil) != wantErr || (wantErr && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("error %v; want %q", err, tt.want)
		}
	}
}

// checkLogits compares the logits of a model directory, with a method and its trained tensors.
func checkLogits(t *testing.T, what, dir string, spec Settings, tensors []safetensors.Tensor, want [][]float64) {
	t.Helper()
	got := logitsOf(t, dir, spec, tensors)[0]
	all := slices.Concat(want...)
	largest := 0.0
	for i, x := range all {
		largest = max(largest, math.Abs(x-got[i]))
	}
	if largest > 1e-4 || len(got) != len(all) {
		t.Errorf("%s: the largest difference to the expected logits is %v", what, largest)
	}
}

// logitsOf returns the logits of a fixed batch, as one row.
func logitsOf(t *testing.T, dir string, spec Settings, tensors []safetensors.Tensor) [][]float64 {
	t.Helper()
	m, err := model.Load(backendtest.Go(t), dir, model.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	if spec.Method == "" {
		// An untrained LoRA leaves the model unchanged.
		spec.Method = "lora"
		spec.LoRA = &job.LoRA{R: 1, LoraAlpha: 1, TargetModules: []string{"all-linear"}, Bias: "none"}
	}
	s, err := m.NewSession(spec.ForSession())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	if tensors != nil {
		var flat []float32
		for _, p := range s.Params() {
			i := slices.IndexFunc(tensors, func(t safetensors.Tensor) bool { return t.Name == p.Name })
			if i < 0 {
				t.Fatalf("the adapter has no %s", p.Name)
			}
			flat = append(flat, tensors[i].Data...)
		}
		if err := s.Upload(flat); err != nil {
			t.Fatal(err)
		}
	}

	in := shard.Batch{Rows: 1, Len: 8, Tokens: []int32{5, 6, 7, 8, 9, 10, 11, 12}, Mask: slices.Repeat([]int32{1}, 8)}
	if s.Task() == tasks.Seq2SeqLM {
		in.TargetLen = 3
		in.DecoderTokens = []int32{0, 9, 4}
	}
	got, err := s.Logits(in)
	if err != nil {
		t.Fatal(err)
	}

	row := make([]float64, len(got))
	for i, x := range got {
		row[i] = float64(x)
	}
	return [][]float64{row}
}
