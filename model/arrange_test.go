package model

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model/cost"
	"carillon/nn"
	"carillon/shard"
)

// These tests compare a lane's list of distinct tokens with the padded rows of the same examples, which the fixtures compare with
// PyTorch.

// listRows and listLen are the number of examples in these batches, and their most tokens.
const (
	listRows = 6
	listLen  = 16
)

// The list of shortList gets dense attention. That of longList gets slots, and is mostly padding. splitList needs several passes.
var (
	shortList = layout.Plan{Sizes: []layout.Size{{Tokens: 128}}, Texts: 14, Chunk: 8}
	longList  = layout.Plan{Sizes: []layout.Size{{Tokens: 264}}, Texts: 12, Chunk: 16}
	splitList = layout.Plan{Sizes: []layout.Size{{Tokens: 24}, {Tokens: 40}}, Texts: 4}
)

// randomExamples returns a batch with random lengths. Most rows begin with one of two prompts, and two rows are equal.
func randomExamples(s *Session, seed uint64) shard.Batch {
	key := rng.NewKey(seed, rng.ForFingerprint)
	random := func(stream, i, n int) int { return int(key.Uint32(uint64(stream)<<32|uint64(i)) % uint32(n)) }
	tokens := func(stream, n int) (ids []int32) {
		for i := range n {
			ids = append(ids, int32(random(10+stream, i, s.model.config.Vocab)))
		}
		return ids
	}

	info := shard.Info{Task: s.task.name, Classes: s.task.outputs}
	var examples []shard.Example
	for i := range listRows {
		row := min(i, listRows-2)
		prompt := tokens(row%2, 7)[:random(0, row, 8)]
		x := shard.Example{Tokens: append(prompt, tokens(2+row, 2+random(1, row, listLen-8))...)}

		// The loss begins within the shared tokens in some rows, and after them in others.
		x.Labels = slices.Clone(x.Tokens)
		copy(x.Labels, slices.Repeat([]int32{nn.IgnoreIndex}, min(len(x.Tokens)-1, 3+3*(row%3/2))))

		switch {
		case s.task.isEncoderDecoder:
			x.Labels = tokens(20+row, 1+random(2, row, listLen))
		case s.task.name.PerText() || s.task.name.Output() == tasks.Vector:
			x.Labels = nil
			x.Starts = []int32{int32(len(x.Tokens) - 1)}
		}
		examples = append(examples, x)
	}

	in := info.Pad(examples, listRows, listLen, listLen)
	if randomTargets := s.task.head().randomTargets; randomTargets != nil {
		randomTargets(s.task, &in, key)
	}
	return in
}

// results returns a batch's loss, or the outputs of its rows, and its gradient. For a classifier, the logits follow the loss.
func results(t *testing.T, s *Session, in shard.Batch) (outputs, gradient []float32) {
	t.Helper()
	gradient = make([]float32, s.Size())

	if !s.task.name.HasGroups() {
		loss, err := s.Gradient(in, rng.Key{}, gradient)
		check(t, err)
		again, logits, err := s.Loss(in, nil)
		check(t, err)
		return append([]float32{loss, again}, logits...), gradient
	}

	b, outputs, err := s.StartRows(in, rng.Key{}, nil)
	check(t, err)
	defer b.Close()

	weights := make([]float32, len(outputs))
	perturb(weights, rng.Key{5})
	check(t, b.SetWeights(weights, 1))

	for _, bucket := range slices.Backward(s.trainables.buckets) {
		_, err = b.Next(addInto(gradient[bucket.from:]))
		check(t, err)
	}
	return outputs, gradient
}

// usePlan gives a session the shapes of a job.
func usePlan(s *Session, plan layout.Plan) {
	plan.Longest.Tokens = listLen + s.task.reading.Virtual
	if s.model.arch.Describe().Causal {
		plan.Shared = 6 + s.task.reading.Virtual
	}

	if s.task.isEncoderDecoder {
		plan.Longest.Targets = listLen
		plan.Sizes = slices.Clone(plan.Sizes)
		for i := range plan.Sizes {
			plan.Sizes[i].Targets = plan.Sizes[i].Tokens
		}
	}
	s.task.plan = plan
}

// checkLists checks that lists give the results of padded rows.
func checkLists(t *testing.T, s *Session, tolerance float64, plans ...layout.Plan) {
	t.Helper()
	check(t, s.Upload(disturbed(s, rng.Key{1, 2})))
	in := randomExamples(s, rng.HashName(t.Name()))
	wantOutputs, wantGradient := results(t, s, in)

	for _, plan := range plans {
		usePlan(s, plan)
		passes := s.inLists(in)
		if isSplit := len(plan.Sizes) > 1; passes[0].Rows != 1 || (len(passes) > 1) != isSplit {
			t.Fatalf("%v: %d passes, the first of %v", plan.Sizes, len(passes), passes[0].Shape)
		}

		outputs, gradient := results(t, s, in)
		if d := distance(outputs, wantOutputs); !(d < tolerance) {
			t.Errorf("%v: the outputs are %v, want %v", plan.Sizes, outputs, wantOutputs)
		}
		if d := distance(gradient, wantGradient); !(d < tolerance) {
			t.Errorf("%v: the gradient differs by %.1g of its norm", plan.Sizes, d)
		}
	}
}

const listTolerance = 3e-5

func TestListsOfEveryFamily(t *testing.T) {
	open := map[string]func(*testing.T, *backend.Backend) *Model{}
	for _, name := range familyModels(t) {
		if !strings.HasSuffix(name, "-wrapped") {
			open[name] = func(t *testing.T, be *backend.Backend) *Model { return openFamily(t, be, name, "config.json").Model }
		}
	}
	for _, name := range strings.Fields("gpt2 llama mistral qwen2 qwen3 bert-mlm roberta-cls distilbert-cls t5 t5-v1_1") {
		open[name] = func(t *testing.T, be *backend.Backend) *Model { return openModel(t, be, name) }
	}

	for name, open := range open {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			be := backendtest.Go(t)
			if os.Getenv(allOnXLA) != "" {
				be = backendtest.XLA(t)
			}

			// With method full, a mixture of experts has its load-balancing loss too.
			s := full(name, "").start(t, open(t, be), fixture{})
			checkLists(t, s, listTolerance, shortList, longList)
		})
	}
}

func TestListsOfEveryMethod(t *testing.T) {
	for _, name := range []string{"llama", "mistral", "bert-cls", "bert-mlm", "t5"} {
		for _, method := range []nn.Method{
			methods.Prompt{N: 3, Init: "random"},
			methods.Prefix{N: 3, Init: "random"},
			familyCase{Model: openModel(t, backendtest.Go(t), name)}.adapter(),
		} {
			t.Run(fmt.Sprintf("%s/%T", name, method), func(t *testing.T) {
				t.Parallel()
				m := openModel(t, backendtest.Go(t), name)
				checkLists(t, startTask(t, m, method, ownTask(m.arch)), listTolerance, shortList, longList, splitList)
			})
		}
	}
}

func TestListsOfEveryTask(t *testing.T) {
	tested := map[tasks.Task]bool{tasks.Seq2SeqLM: true, tasks.MaskedLM: true} // in TestListsOfEveryFamily
	defer func() {
		if len(tested) != len(tasks.All()) {
			t.Errorf("only these tasks are tested: %v", tested)
		}
	}()

	for _, name := range []string{"llama", "bert-base"} {
		for _, task := range tasks.All() {
			settings := full(name, "").spec
			settings.TaskType = task
			settings.TargetScale = job.Scale{Std: 1}
			if task.HasClasses() {
				settings.Labels = []string{"a", "b", "c"}
			}

			m := openModel(t, backendtest.Go(t), name)
			if _, err := m.taskFor(settings); err != nil || (name == "bert-base" && task == tasks.MaskedLM) {
				continue
			}

			tested[task] = true
			t.Run(name+"/"+string(task), func(t *testing.T) {
				t.Parallel()
				s, err := m.NewSession(settings)
				check(t, err)
				defer s.Close()
				checkLists(t, s, listTolerance, shortList, splitList)
			})
		}
	}
}

func TestListsOfEveryPooling(t *testing.T) {
	for pooling := range nn.Poolings {
		for name, embeddings := range map[string]int{"llama": 1, "bert-base": 2} {
			if pooling == nn.NoPooling {
				continue
			}

			t.Run(name+"/"+pooling, func(t *testing.T) {
				settings := full(name, "").spec
				settings.Objective = job.Objective{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}, Pooling: pooling}
				settings.Input.Embeddings = embeddings

				s, err := openModel(t, backendtest.Go(t), name).NewSession(settings)
				check(t, err)
				defer s.Close()
				checkLists(t, s, listTolerance, shortList, splitList)
			})
		}
	}
}

func TestListsOnTheCPU_XLA(t *testing.T) {
	for _, name := range []string{"gpt2", "t5"} {
		t.Run(name, func(t *testing.T) {
			be := backendtest.XLA(t)
			longOnXLA(t, be, name)
			checkLists(t, startSession(t, openModel(t, be, name), methods.Full{}), listTolerance, longList)
		})
	}
}

// The fake GPU returns NaN beyond a slot's length, where cuDNN may leave anything.
func TestListsWithFlashAttention(t *testing.T) {
	for name, config := range map[string]string{"whole texts": deepLlama, "window": slidingLlama} {
		t.Run(name, func(t *testing.T) {
			m := modelOf(t, backendtest.FakeGPUOnGo(t, 0), config)
			s := startTask(t, m, methods.Full{}, task{name: tasks.CausalLM, bf16: true, flash: true})
			checkLists(t, s, 1e-2, longList)

			lane := s.laneCost(s.Shapes()[0], layout.Load{Pairs: 1})
			if kernels := lane.Buckets[0].Forward.Kernels; !slices.ContainsFunc(kernels, func(k cost.Kernel) bool { return k.Attention }) {
				t.Error("the list has no flash attention")
			}
		})
	}
}

// Changing an example changes no bit of the others' outputs, also if it shares its beginning with them.
func TestNoExampleSeesAnother(t *testing.T) {
	for _, name := range []string{"smollm3", "gemma3", "qwen3_5", "lfm2", "mixtral", "modernbert-cls", "mpnet-cls"} {
		for _, plan := range []layout.Plan{shortList, longList} {
			c := openFamily(t, backendtest.Go(t), name, "config.json")
			settings := full(name, "").spec
			settings.Objective = job.Objective{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}}
			s, err := c.NewSession(settings)
			check(t, err)
			defer s.Close()
			usePlan(s, plan)

			in := randomExamples(s, 1)
			_, before, err := s.Loss(in, nil)
			check(t, err)

			// This keeps the order of the list, and so the order of every sum.
			last := slices.Index(in.Mask, 2)
			in.Tokens[last] = (in.Tokens[last] + 1) % 100
			_, after, err := s.Loss(in, nil)
			check(t, err)

			if slices.Equal(before[:2], after[:2]) || !slices.Equal(before[2:], after[2:]) {
				t.Errorf("%s, %v: a change of the first example changes the outputs from %v to %v", name, plan.Sizes, before, after)
			}
		}
	}
}

// A text on which forgetting is measured may be longer than any of the job's.
func TestTextsBeyondThePlanGetTheirOwnPasses(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	in := randomExamples(s, 1)
	want, _, err := s.Loss(in, nil)
	check(t, err)

	s.task.plan = layout.Plan{Sizes: []layout.Size{{Tokens: 8}}, Longest: layout.Size{Tokens: 8}, Texts: 2}
	if got, _, err := s.Loss(in, nil); err != nil || math.Abs(float64(got/want-1)) > 1e-6 {
		t.Errorf("the loss is %v (%v), want %v", got, err, want)
	}
}

func TestTheMemoryOfALayout(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "gpt2")
	s := startTask(t, m, methods.Prefix{N: 3, Init: "random"}, ownTask(m.arch))

	// The layout rounds the longest text up, beyond the context that the prefix leaves.
	longest := layout.Size{Tokens: s.Context() + 3}

	var settings Settings
	settings.LengthBuckets = []int{s.Context()}
	settings.Layout = layout.Plan{Sizes: []layout.Size{longest}, Longest: longest, Examples: 2, Texts: 2}

	one, err := s.GradientMemory(settings)
	check(t, err)

	settings.Layout.Passes = 3
	three, err := s.GradientMemory(settings)
	check(t, err)

	if one.Kept == 0 || three.Kept != 3*one.Kept || three.Activations != one.Activations+2*one.Kept {
		t.Errorf("one pass keeps %d of %d bytes, and three keep %d of %d", one.Kept, one.Activations, three.Kept, three.Activations)
	}
}
