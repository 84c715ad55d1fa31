package groups

import (
	"errors"
	"math"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/shard"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

var (
	training = rng.Key{1, 2}
	lora     = model.Settings{
		Tuning: job.Tuning{Method: "lora", LoRA: &job.LoRA{R: 4, LoraAlpha: 8, TargetModules: []string{"all-linear"}}},
	}
	prompt = model.Settings{
		Tuning: job.Tuning{Method: "prompt", Prompt: &job.Prompt{NumVirtualTokens: 3, PromptTuningInit: "sample_vocab"}},
	}
)

// fixture is a tiny model whose trainable parameters have moved from their initial values, as after init_from.
type fixture struct {
	Objective
	session *model.Session
	start   []float32
}

func newFixture(t *testing.T, be *backend.Backend, dir string, task tasks.Task, spec model.Settings) fixture {
	spec.Objective = recipe.ForTask(spec.Objective, task)
	if task == tasks.GRPO {
		spec.NumGenerations = 8
	}
	spec.MicroBatchSize = 2
	spec.LengthBuckets = []int{4, 8}
	spec.Pooling = "mean"

	m := must(model.Load(be, "../testdata/"+dir, spec.Options()))
	f := fixture{Settings: spec, session: must(m.NewSession(spec))}
	t.Cleanup(func() { must(0, errors.Join(f.session.Close(), m.Close())) })

	f.start = f.session.Initial()
	for i := range f.start {
		f.start[i] += 0.1 * (training.Uniform(uint64(i)) - 0.5)
	}

	must(0, f.session.Upload(f.start))
	must(0, model.KeepReference(f.session))
	return f
}

// batchesOf returns a lane with two groups and a lane with one group. The rows have different lengths.
func batchesOf(rows int) []shard.Batch {
	batches := []shard.Batch{{Len: 8, Rows: 2 * rows}, {Len: 8, Rows: rows}}
	for i := range 3 {
		g := shard.Group{Position: uint64(i), Record: "{}"}
		for k := range rows {
			r := shard.Row{Start: 2, Target: float32(k % 2)}
			for at := range 3 + (i+4*k)%6 {
				r.Tokens = append(r.Tokens, int32(5+31*i+17*k+7*at))
			}
			g.Rows = append(g.Rows, r)
		}
		batches[i/2].Groups = append(batches[i/2].Groups, g)
	}
	return batches
}

// step returns the counters and the summed gradient of the lanes. If free is set, each lane frees its activations
// after the forward pass.
func (f fixture) step(batches []shard.Batch, free bool) (counters allreduce.Counters, gradient []float32) {
	var lanes []*Lane
	var outputs, weights [][]float32
	for i := range batches {
		l := must(f.Forward(f.session, &batches[i], training, nil))
		counters.Add(l.Counters())
		lanes = append(lanes, l)
		outputs = append(outputs, l.Outputs())
		if free {
			must(0, l.Free())
		}
	}

	if f.Settings.TaskType.Groups().InBatch {
		weights, counters = f.BatchLoss(batches, outputs)
	}

	gradient = make([]float32, f.session.Size())
	for i, l := range lanes {
		if weights != nil {
			l.SetWeights(weights[i])
		}
		must(must(l.Backward()).Next(func(at int, piece []float32) {
			for k, x := range piece {
				gradient[at+k] += x
			}
		}))
		must(0, l.Free())
	}
	return counters, gradient
}

func TestGradientIsThatOfTheLoss(t *testing.T) {
	for _, tt := range []struct {
		dir  string
		task tasks.Task
		spec model.Settings
		rows int
	}{
		{"bert-base", tasks.Embedding, model.Settings{Method: "full"}, 3},
		{"llama", tasks.Similarity, lora, 2},
		{"bert-base", tasks.Reranker, lora, 3},
		{"llama", tasks.Reward, lora, 2},
		{"llama", tasks.DPO, lora, 2},
		{"gpt2", tasks.SimPO, prompt, 2},
		{"gpt2", tasks.ORPO, lora, 2},
	} {
		t.Run(string(tt.task), func(t *testing.T) {
			f := newFixture(t, backendtest.Go(t), tt.dir, tt.task, tt.spec)
			batches := batchesOf(tt.rows)
			_, gradient := f.step(batches, false)
			if _, again := f.step(batches, true); !slices.Equal(again, gradient) {
				t.Error("a second forward pass gives other bits")
			}

			norm := floats.Norm(convert[float64](gradient), 2)
			lossAt := func(distance float64) float64 {
				moved := slices.Clone(f.start)
				for i, x := range gradient {
					moved[i] += float32(distance/norm) * x
				}
				must(0, f.session.Upload(moved))
				counters, _ := f.step(batches, false)
				return 3 * counters.MeanLoss()
			}

			if slope := (lossAt(0.003) - lossAt(-0.003)) / 0.006; !(math.Abs(slope/norm-1) < 0.01) {
				t.Errorf("the loss has the slope %v along the gradient, whose norm is %v", slope, norm)
			}
		})
	}
}

func TestDPOBeginsAtLn2_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		f := newFixture(t, be, "llama", tasks.DPO, lora)
		c, _ := f.step(batchesOf(2)[1:], false)
		if m := c.Metrics(f.Settings.StepMetrics()); c[allreduce.Loss] != allreduce.FixedPointLoss(math.Ln2) || m["rewards/chosen"] != 0 {
			t.Errorf("loss %v, metrics %v; want ln 2, and no reward", c.MeanLoss(), m)
		}
	})
}

func TestSamplerAndTrainerHaveEqualLogProbabilities_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	if be.Kind() != backend.CPU {
		t.Skipf("only XLA on the CPU adds in a fixed order; the backend is %s", be.Why())
	}

	for dir, change := range map[string]func(*model.Settings){
		"llama":   func(*model.Settings) {},
		"mistral": func(s *model.Settings) { s.Temperature, s.LoadIn8Bit = 0.7, true },
	} {
		t.Run(dir, func(t *testing.T) {
			spec := lora
			spec.MaxCompletionLength = 12
			spec.Graders = []job.Grader{{Type: "ended"}}
			for token := range int32(16) {
				spec.StopTokens = append(spec.StopTokens, 16*token)
			}
			change(&spec)

			words := t.TempDir()
			must(0, tokenizertest.Write(words, "", 257, "</s>"))
			f := newFixture(t, be, dir, tasks.GRPO, spec)
			f.Tokenizer = must(model.OpenTokenizer(words))
			f.Graders.Graders = spec.Graders

			l := must(f.Forward(f.session, &batchesOf(1)[0], training, nil))
			defer l.Free()
			if len(l.rows) != 16 {
				t.Fatalf("%d answers are trained, want 16", len(l.rows))
			}

			for _, r := range l.rows {
				if !slices.Equal(r.Outputs, r.Reference) || r.Ended != (r.Tokens[len(r.Tokens)-1]%16 == 0) {
					t.Errorf("tokens %v, ended %v: the trainer has %v, and the sampler %v", r.Tokens, r.Ended, r.Outputs, r.Reference)
				}
			}
		})
	}
}

// The step divides by the number of pairs, so the same pair twice must give twice the gradient, also of the load-balancing loss.
func TestTheBalancingLossCountsPairs(t *testing.T) {
	norm := func(coefficient float64, pairs int) float64 {
		spec := model.Settings{Method: "full", RouterAuxLossCoef: &coefficient}
		f := newFixture(t, backendtest.Go(t), "families/models/mixtral", tasks.DPO, spec)

		batch := shard.Batch{Len: 8, Rows: 2 * pairs, Groups: slices.Repeat(batchesOf(2)[1].Groups, pairs)}
		_, gradient := f.step([]shard.Batch{batch}, false)
		return floats.Norm(convert[float64](gradient), 2)
	}

	one := norm(100, 1)
	if two := norm(100, 2); math.Abs(two/one-2) > 1e-3 {
		t.Errorf("the gradient's norm is %v for a pair, and %v for two", one, two)
	}
	if without := norm(0, 1); one < 2*without {
		t.Errorf("the gradient's norm is %v, and %v without the loss", one, without)
	}
}
