package steptime

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/fakegpu"
	"carillon/backend/offload"
	"carillon/internal/testtool"
	"carillon/internal/timeline"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/cost"
	"carillon/model/devices"
	"carillon/shard"
	"carillon/train"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// These tests run real steps of a tiny Llama on the fake GPU, in virtual time: only programs, copies, messages and the update take any.

const (
	llama = `{"model_type": "llama", "vocab_size": 256, "hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 12,
		"num_attention_heads": 2, "max_position_embeddings": 16, "tie_word_embeddings": false}`
	blockSize = 10304 // parameters
	steps     = 3
)

// setting describes machines with one device each. copy, link and update are a block's time in each stage, as multiples
// of a program's time.
type setting struct {
	machines, lanes    int
	copy, link, update float64
}

func (s setting) rates() rates {
	const program = 0.02
	return rates{
		machines: s.machines,
		devices:  1,
		kernel:   func(cost.Kernel) float64 { return 0 },
		program:  program,
		copy:     4 * blockSize / (s.copy * program),
		link:     blockSize / (s.link * program),
		cores:    math.Inf(1),
		memory:   math.Inf(1),
		send:     math.Inf(1),
		update:   s.update * program / blockSize,
	}
}

func TestTheEstimateDescribesARealStep(t *testing.T) {
	defer model.UseSmallBuckets()()

	for limit, s := range map[string]setting{
		Computing: {machines: 1, lanes: 4, copy: 3, update: 2},
		Copies:    {machines: 1, lanes: 2, copy: 30, update: 4},
		Link:      {machines: 2, lanes: 4, copy: 10, update: 1, link: 25},
		Updating:  {machines: 1, lanes: 2, copy: 8, update: 20},
	} {
		t.Run(limit, func(t *testing.T) {
			spec := specOf(t, s.lanes)
			step, _, _ := run(t, spec, s.rates())
			real := (step.End - step.Begin).Seconds()

			estimate := s.rates().step(jobOf(t, spec))
			t.Logf("the estimate is %.2f s, and the step has taken %.2f s: %.3f", estimate.Seconds(), real, estimate.Seconds()/real)

			if !(math.Abs(estimate.Seconds()/real-1) <= 0.15) || estimate.Limit() != limit {
				t.Errorf("it is limited by %s; want %s, and the same time within 15 %%", estimate.Limit(), limit)
			}
		})
	}
}

// A block's upload takes as long as its forward pass for all lanes, as for 8 billion parameters on H100s.
func TestCopiesRunBesidePrograms(t *testing.T) {
	defer model.UseSmallBuckets()()

	s := setting{machines: 1, lanes: 8, copy: 8}
	step, spans, _ := run(t, specOf(t, s.lanes), s.rates())

	var copying, hidden time.Duration
	for _, c := range spans {
		isCopy := c.Name == offload.UploadSpan || c.Name == offload.DownloadSpan
		if !isCopy || c.Begin < step.Begin || c.Begin >= step.End {
			continue
		}

		copying += c.End - c.Begin
		for _, p := range spans {
			if p.Name == offload.ProgramSpan {
				hidden += max(0, min(c.End, p.End)-max(c.Begin, p.Begin))
			}
		}
	}

	share := hidden.Seconds() / copying.Seconds()
	t.Logf("%.0f %% of the copies' %v run beside a program", 100*share, copying)
	if !(share >= 0.8) {
		t.Error("want at least 80 %")
	}
}

// The forward pass either runs close behind a slow update, or begins after a fast one. The vocabulary is large enough for bfloat16.
func TestTheOverlapChangesNoBit(t *testing.T) {
	defer model.UseSmallBuckets()()

	spec := specOf(t, 2, `"vocab_size": 4096, "num_hidden_layers": 2`)
	spec.BF16 = true

	_, _, behind := run(t, spec, setting{machines: 1, copy: 1, update: 100}.rates())
	_, _, after := run(t, spec, setting{machines: 2, copy: 100}.rates())
	if behind != after {
		t.Errorf("the digests are %s and %s", behind, after)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// specOf returns a job for the Llama, with further keys of its config.json.
func specOf(t *testing.T, lanes int, keys ...string) job.Spec {
	dir := t.TempDir()
	config := "{" + strings.Join(append([]string{strings.Trim(llama, "{}")}, keys...), ",") + "}"
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644))

	r, err := recipe.New(dir, job.Dataset{Path: "unused.jsonl"}).With("task_type=causal_lm", "method=full", "reinit_weights=true",
		"length_buckets=16", "micro_batch_size=2", "algorithm=twoshot", fmt.Sprint("lanes=", lanes), fmt.Sprint("max_steps=", steps))
	check(t, err)
	return r.Spec()
}

func jobOf(t *testing.T, spec job.Spec) Job {
	lane, err := model.LaneCost(backend.FakeGPU, model.SettingsOf(spec))
	check(t, err)
	q, err := allreduce.NewQuantizer(allreduce.Codec(spec.Compression), spec.Lanes)
	check(t, err)

	return Job{Lanes: spec.Lanes, Buckets: lane, Fill: 1, Quantizer: q, Algorithm: allreduce.TwoShot, QuantizesOnDevice: true}
}

// run trains a job. It returns the first node's second step, all its spans, and the last digest.
func run(t *testing.T, spec job.Spec, r rates) (step timeline.Span, spans []timeline.Span, digest string) {
	testtool.Long(t)
	host := backendtest.CPU(t)
	data := randomTokens(t)

	testtool.Bubble(t, func(t *testing.T) {
		network := nettest.New(0)
		all := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Kind: roster.Forced}

		var nodes []*node
		for i, lanes := range roster.AssignLanes(spec.Lanes, r.machines) {
			name := fmt.Sprint("n", i+1)
			nodes = append(nodes, newNode(t, network.Start(job.NodeID(name), name), host, spec, data, r))
			all.Members = append(all.Members, roster.Member{ID: job.NodeID(name), Lanes: lanes})
		}

		var training sync.WaitGroup
		for _, n := range nodes {
			n.trainer.Offer(all)
			training.Go(func() {
				if err := n.trainer.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		training.Wait()

		checkDeviceHasTheWeights(t, nodes[0].session)
		spans, _ = nodes[0].timeline.Spans()
		digest = nodes[0].digest
	})

	ofSteps := slices.DeleteFunc(slices.Clone(spans), func(s timeline.Span) bool { return s.Name != train.StepSpan })
	return ofSteps[1], spans, digest
}

func checkDeviceHasTheWeights(t *testing.T, s *model.Session) {
	for _, p := range s.Params() {
		got, err := s.ReadBack(p.Name)
		check(t, err)
		if !slices.Equal(got, s.Memory()[p.Offset:][:len(got)]) {
			t.Errorf("the device has other values of %s than the host", p.Name)
		}
	}
}

func randomTokens(t *testing.T) *shard.Set {
	examples := make([]shard.Example, 64)
	for i := range 16 * len(examples) {
		examples[i/16].Tokens = append(examples[i/16].Tokens, int32(rng.Key{1}.Uint32(uint64(i))%256))
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	_, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 256, Blank: -1}, examples)
	check(t, err)

	data, err := shard.Open(path)
	check(t, err)
	t.Cleanup(func() { data.Close() })
	return data
}

// node is a trainer with its links, reporter and saver.
type node struct {
	*nettest.Process
	trainer  *train.Trainer
	timeline *timeline.Recorder
	session  *model.Session
	digest   string
}

func newNode(t *testing.T, process *nettest.Process, host *backend.Backend, spec job.Spec, data *shard.Set, r rates) *node {
	log := slog.New(slog.DiscardHandler)
	duration := func(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

	be := backendtest.TimedFakeGPU(host, fakegpu.Speed{Program: duration(r.program), Copy: r.copy})
	settings := model.SettingsOf(spec)
	m, err := model.Load(be, spec.BaseModel, settings.Options())
	check(t, err)
	session, err := m.NewSession(settings)
	check(t, err)

	set, err := devices.NewSet([]*model.Session{session}, devices.Options{Settings: settings, Log: log})
	check(t, err)
	_, err = set.Fingerprint(devices.TestBatch{Rows: spec.MicroBatchSize, Lengths: spec.LengthBuckets}, jobOf(t, spec).Quantizer, "")
	check(t, err)

	convert := set.Model.Convert
	if spec.BF16 && convert == nil {
		t.Fatal("no matrix is large enough to be kept in bfloat16")
	}
	set.Model.Convert = func(from, to int) {
		<-time.After(duration(float64(to-from) * r.update))
		if convert != nil {
			convert(from, to)
		}
	}

	n := &node{Process: process, session: session, timeline: timeline.New()}
	be.Offload().Record(n.timeline)
	n.BeforeExchange = func(_ context.Context, _ uint64, _ allreduce.Hop, out [][]byte) error {
		<-time.After(duration(float64(len(slices.Concat(out...))) / r.link))
		return nil
	}

	size := session.Size()
	n.trainer, err = train.New(train.Config{
		Self:     n.ID,
		Spec:     spec,
		Steps:    steps,
		Params:   []train.Param{{Name: session.Params()[0].Name, Size: 1}},
		Start:    train.State{W: session.Memory(), M: make([]float32, size), V: make([]float32, size), Digest: [32]byte{1}},
		Model:    set.Model,
		Data:     data,
		Sampler:  shard.Sampler(spec.SamplerConfig()),
		Links:    n,
		Reporter: n,
		Saver:    n,
		Log:      log,
		Timeline: n.timeline,
	})
	check(t, err)
	return n
}

func (n *node) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (train.Mesh, error) {
	return n.Process.Form(ctx, r, broken)
}

func (n *node) Save(s *train.State, _, _ int, _ bool) error {
	n.trainer.SetOrders(train.Orders{Saved: s.Step})
	return nil
}

func (n *node) Stepped(r train.Record) { n.digest = r.Digest }
func (*node) Changed()                 {}
func (*node) Release(func())           {}
