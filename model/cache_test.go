package model

import (
	"slices"
	"sync"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/model/decoding"
	"carillon/shard"
)

// generationCases are the cases with reference texts, and those in which a method changes
// keys, values, embeddings or residual sums.
var generationCases = slices.Concat(texts, []refCase{
	lora("gpt2", "dora", job.LoRA{TargetModules: []string{"c_attn", "c_proj"}, UseDoRA: true}),
	ia3("gpt2", []string{"c_attn", "mlp.c_proj"}, []string{"mlp.c_proj"}), bottleneck("gpt2", "double_seq_bn"), projection("gpt2"),
	lora("llama", "lora-embed", on("embed_tokens", "q_proj")), bottleneck("llama", "seq_bn"), prefix("mistral"), prompt("mistral"),
	ia3("t5", []string{"k", "v", "wo"}, []string{"wo"}), projection("t5"), prompt("t5-v1_1"),
	bottlenecks("t5", "adapter-cross", job.Bottleneck{Architecture: "double_seq_bn", CrossAdapter: true}),
})

// Steps with the KV cache give the same logits as reading the whole text at once, with
// every method, also when beams change rows and the cache grows.
func TestCachedStepsGiveTheLogitsOfWholeTexts(t *testing.T) {
	for _, c := range generationCases {
		t.Run(c.model+"/"+c.name, func(t *testing.T) {
			s, err := openModel(t, backendtest.Go(t), c.model).NewSession(c.spec)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()

			if err := s.Upload(disturbed(s, rng.Key{5, 6})); err != nil {
				t.Fatal(err)
			}
			checkSteps(t, s, [][]int32{{9, 8, 7}, {100, 3, 50, 61, 72, 83, 94, 105, 16, 27, 38}})
		})
	}
}

// checkSteps extends two beams per prompt while it reorders them, and compares the logits with wholeLogits.
func checkSteps(t *testing.T, s *Session, prompts [][]int32) {
	t.Helper()
	config := decoding.Config{MaxNewTokens: 9, NumBeams: 2}
	batch := generation{session: s, config: config, rows: len(prompts), length: 12, slots: 12}.newTextBatch(prompts)
	if s.task.isEncoderDecoder {
		batch.slots = 4
	}

	batch.session.mu.RLock()
	defer batch.session.mu.RUnlock()
	defer func() {
		if err := backend.Free(slices.Concat(append(batch.cache, batch.mask)...)...); err != nil {
			t.Error(err)
		}
	}()

	logits, err := batch.prefill()
	added := make([][]int32, 4)
	for i := int32(0); ; i++ {
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 || i == 9 {
			want := wholeLogits(t, s, prompts, added)
			if off := furthest(logits, want); off > 2e-5*largest(want) {
				t.Fatalf("%d tokens after the prompts, logits are off by %.2g of at most %.2g", i, off, largest(want))
			}
		}
		if i == 9 {
			return
		}

		tokens := []int32{i, 20 + 7*i, 40 + 5*i, 60 + 3*i}
		from := []int32{1, i % 2, 2, 2 + i%2}
		before := slices.Clone(added)
		for r, f := range from {
			added[r] = append(slices.Clone(before[f]), tokens[r])
		}
		logits, err = batch.step(tokens, from)
	}
}

// wholeLogits returns the next token's logits for each prompt and its added tokens, without a KV cache.
func wholeLogits(t *testing.T, s *Session, prompts, added [][]int32) []float32 {
	t.Helper()
	const length = 20
	in := shard.Batch{Rows: len(added), Len: length}
	last := make([]int32, len(added))
	for r, more := range added {
		text := slices.Clone(prompts[r/2])
		if s.task.isEncoderDecoder {
			answer := append([]int32{s.model.decoderStart()}, more...)
			last[r] = int32(len(answer) - 1)
			in.TargetLen = length
			in.DecoderTokens = slices.Concat(in.DecoderTokens, answer, make([]int32, length-len(answer)))
		} else {
			text = append(text, more...)
			last[r] = int32(len(text) - 1)
		}

		padding := make([]int32, length-len(text))
		in.Tokens = slices.Concat(in.Tokens, text, padding)
		in.Mask = slices.Concat(in.Mask, slices.Repeat([]int32{1}, len(text)), padding)
	}

	all, err := s.Logits(in)
	if err != nil {
		t.Fatal(err)
	}

	var logits []float32
	vocab := s.model.config.Vocab
	row := len(all) / len(last) // A row begins with the method's virtual tokens.
	for r, at := range last {
		logits = append(logits, all[(r+1)*row-(length-int(at))*vocab:][:vocab]...)
	}
	return logits
}

// Texts of similar length share one program for prompts and one for steps. Concurrent
// calls are safe.
func TestFewProgramsAreCompiledForGeneration_Race(t *testing.T) {
	s := full("gpt2", "base").start(t, openModel(t, backendtest.Go(t), "gpt2"), openFixture(t, "gpt2/base"))

	var all sync.WaitGroup
	for n := 1; n <= 16; n += 3 {
		all.Go(func() {
			prompt := slices.Repeat([]int32{7}, n)
			if got, err := s.GenerateGreedy([][]int32{prompt}, 32-n, -1); err != nil || len(got[0]) != 32-n {
				t.Errorf("%d tokens: %v, %v", n, got, err)
			}
		})
	}
	all.Wait()

	if n := s.countRuns(); n != 2 {
		t.Errorf("programs for %d kinds of run, want 2", n)
	}

	if _, err := s.GenerateGreedy([][]int32{slices.Repeat([]int32{7}, 40)}, 5, -1); err != nil || s.countRuns() != 4 {
		t.Errorf("programs for %d kinds of run, want two more for longer prompts: %v", s.countRuns(), err)
	}
}

// countRuns returns the number of program sets that the session has compiled.
func (s *Session) countRuns() int { return len(s.programs.sets) }

func TestLongTextsShareLengths(t *testing.T) {
	s := full("t5", "base").start(t, openModel(t, backendtest.Go(t), "t5"), openFixture(t, "t5/base"))
	for n, want := range map[int]int{1: 16, 16: 16, 17: 32, 120: 128, 129: 160, 256: 256, 257: 320, 1000: 1024, 1 << 20: 1 << 20} {
		if got := (generation{session: s}).roundUp(n); got != want {
			t.Errorf("%d tokens in rows of %d, want %d", n, got, want)
		}
	}
}

func TestAGrowingPromptReusesItsPrograms(t *testing.T) {
	s := sessionOfLoRA(t)
	for n := 1; n < 50; n += 4 {
		prompt := slices.Repeat([]int32{7, int32(n)}, n)[:n]
		config := decoding.Config{MaxNewTokens: 1 + n%9, StopToken: -1}
		if _, err := s.Generate([][]int32{prompt}, config); err != nil {
			t.Fatal(err)
		}
	}

	if n := s.countRuns(); n > 4 {
		t.Errorf("%d sets of programs, want a prefill and a step for each of two buckets", n)
	}
}

func TestProgramsAreBounded(t *testing.T) {
	s := sessionOfLoRA(t)
	logits := func(rows, length int) []float32 {
		all, err := s.Logits(shard.PadInputs([]shard.Example{{Tokens: []int32{5}}}, rows, length))
		if err != nil {
			t.Fatal(err)
		}
		return all
	}

	want := logits(1, 1)
	for i := range maxProgramSets + 3 {
		logits(1+i%9, 1+i/9)
	}

	if n := s.countRuns(); n > maxProgramSets+1 || !slices.Equal(logits(1, 1), want) {
		t.Errorf("%d sets of programs, or a freed one computes other logits", n)
	}
}

func sessionOfLoRA(t *testing.T) *Session {
	s, err := openModel(t, backendtest.Go(t), "gpt2").NewSession(lora("gpt2", "lora", on("c_attn")).spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}
