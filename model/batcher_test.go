package model

import (
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/model/decoding"
)

// request is a caller of a Batcher.
type request struct {
	prompt []int32
	config decoding.Config

	logits []float32 // of all steps
	text   []int32
	err    error
}

// someRequests returns requests with different lengths and settings. Some outgrow the smallest KV cache, and some begin above it.
func someRequests(n int) (all []*request) {
	for i := range n {
		r := &request{config: decoding.Config{MaxNewTokens: []int{20, 24, 3, 1, 14}[i%5], StopToken: -1}}
		for j := range []int{3, 21, 36, 7}[i%4] {
			r.prompt = append(r.prompt, int32(3+(7*i+5*j)%50))
		}

		r.config.Temperature = float64(i % 2)
		r.config.Seed = uint64(i)
		r.config.OnLogits = func(_ int, _ int32, logits []float32) { r.logits = append(r.logits, logits...) }
		all = append(all, r)
	}
	return all
}

// generateTogether starts one more request whenever a step yields, which it does before each block. Such a yield returns what fail does.
func generateTogether(b *Batcher, requests []*request, fail func() error) {
	var turn sync.Mutex
	var callers sync.WaitGroup
	var caller Caller

	// startNext passes the turn to the next request.
	startNext := func() {
		r := requests[0]
		requests = requests[1:]
		callers.Go(func() {
			defer turn.Unlock()
			r.text, r.err = b.Generate(r.prompt, r.config, caller)
		})
	}

	caller.Yield = func() error {
		if len(requests) > 0 {
			startNext()
			turn.Lock()
		}
		return fail()
	}
	caller.Follow = func(wait func()) {
		turn.Unlock()
		wait()
		turn.Lock()
	}
	caller.Pass = func() { caller.Follow(func() {}) }

	turn.Lock()
	startNext()
	callers.Wait()
}

// checkTogether compares requests in a shared batch with the same requests alone. tolerance is relative to the largest logit.
func checkTogether(t *testing.T, s *Session, n int, tolerance float64) {
	t.Helper()
	if err := s.Upload(disturbed(s, rng.Key{5, 6})); err != nil {
		t.Fatal(err)
	}

	together := someRequests(n)
	b := s.NewBatcher()
	generateTogether(b, together, func() error { return nil })

	rows := 0
	for key := range s.programs.sets {
		rows = max(rows, key.Rows)
	}
	if want := min(n, generateRows); rows < want || rows > generateRows || b.batch != nil {
		t.Errorf("the largest batch had %d rows for %d requests; the batch that is left: %v", rows, n, b.batch)
	}

	for i, alone := range someRequests(n) {
		texts, err := s.Generate([][]int32{alone.prompt}, alone.config)
		r := together[i]
		if err != nil || r.err != nil || !slices.Equal(r.text, texts[0]) {
			t.Fatalf("request %d: %v (error %v), and alone %v (error %v)", i, r.text, r.err, texts, err)
		}
		if off := furthest(r.logits, alone.logits); !(off <= tolerance*largest(alone.logits)) {
			t.Errorf("request %d: the logits differ by %g from those that it has alone", i, off)
		}
	}
}

func TestTextsJoinAndLeaveABatch(t *testing.T) {
	for _, c := range []refCase{prompt("llama"), prefix("gpt2"), prompt("t5"), prefix("t5")} {
		t.Run(c.model+"/"+c.name, func(t *testing.T) {
			s, err := openModel(t, backendtest.Go(t), c.model).NewSession(c.spec)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()

			checkTogether(t, s, 8, 2e-5)
		})
	}
}

func TestTextsShareABatchOnADevice(t *testing.T) {
	for _, name := range []string{"llama", "t5"} {
		t.Run(name, func(t *testing.T) {
			checkTogether(t, startSession(t, openModel(t, backendtest.FakeGPUOnGo(t, 1<<20), name), methods.Full{}), 8, 2e-5)
		})
	}
}

func TestATextContinuesAloneWhileTheBatchIsFull_Race(t *testing.T) {
	checkTogether(t, sessionOfLoRA(t), 3*generateRows, 2e-5)
}

func TestABatchChangesNoBitOfATextOnTheCPU_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	if !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	for _, name := range []string{"gpt2", "llama", "t5", "families/models/qwen3_5", "families/models/mixtral"} {
		t.Run(name, func(t *testing.T) {
			longOnXLA(t, be, name)
			checkTogether(t, startSession(t, openModel(t, be, name), methods.Full{}), 8, 0)
		})
	}
}

func TestAFailedStepEndsAllTextsAndNoLaterOnes(t *testing.T) {
	s := sessionOfLoRA(t)
	b := s.NewBatcher()
	failure := errors.New("the device is gone")

	requests := someRequests(2)
	generateTogether(b, requests, func() error { return failure })
	for i, r := range requests {
		if !errors.Is(r.err, failure) {
			t.Errorf("request %d: error %v, want that of the step", i, r.err)
		}
	}

	later := someRequests(1)
	generateTogether(b, later, func() error { return nil })
	if r := later[0]; r.err != nil || len(r.text) != r.config.MaxNewTokens {
		t.Errorf("a later request: %v, error %v", r.text, r.err)
	}
}

func TestLogitsThatAreNaNGiveNoText(t *testing.T) {
	s := sessionOfLoRA(t)
	weights := disturbed(s, rng.Key{5, 6})
	for i := range weights {
		weights[i] = float32(math.NaN())
	}
	if err := s.Upload(weights); err != nil {
		t.Fatal(err)
	}

	requests := someRequests(1)
	generateTogether(s.NewBatcher(), requests, func() error { return nil })
	r := requests[0]

	_, alone := s.Generate([][]int32{r.prompt}, r.config)
	r.config.NumBeams = 2
	_, withBeams := s.Generate([][]int32{r.prompt}, r.config)
	echo := s.EachLogits(r.prompt, nil, func(int, []float32) { t.Error("a token of the prompt has logits") })

	for how, err := range map[string]error{"in a Batcher": r.err, "alone": alone, "with beams": withBeams, "in the prompt": echo} {
		if bad, ok := errors.AsType[*PromptError](err); !ok || !strings.Contains(bad.Reason, "NaN") {
			t.Errorf("%s: error %v, want a PromptError about NaN", how, err)
		}
	}
}

func TestLongTextsShareSmallerBatches(t *testing.T) {
	b := full("t5", "base").start(t, openModel(t, backendtest.Go(t), "t5"), openFixture(t, "t5/base")).NewBatcher()

	for limit, want := range map[int]int{100: 16, 2048: 16, 2049: 8, 8000: 4, 9000: 1} {
		text := &sharedText{limit: limit, at: cacheRow{batch: &textBatch{positions: []int32{10}}}}
		for b.texts = nil; b.admits(text); {
			b.texts = append(b.texts, text)
		}
		if len(b.texts) != want {
			t.Errorf("%d texts that may grow to %d tokens share a batch, want %d", len(b.texts), limit, want)
		}
	}
}
