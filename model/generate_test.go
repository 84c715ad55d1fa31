package model

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/methods"
	"carillon/model/decoding"
)

type run struct {
	Input  []int32 `json:"input_ids"`
	Output []int32 `json:"output_ids"`
}

func openRuns(t *testing.T, name string) []run {
	t.Helper()
	if !strings.Contains(name, "/") {
		name = "gpt2/" + name
	}

	data, err := os.ReadFile("testdata/cases/" + name + ".json")
	if err != nil {
		t.Fatal(err)
	}

	var file struct{ Runs []run }
	if err := json.Unmarshal(data, &file); err != nil {
		t.Fatal(err)
	}
	return file.Runs
}

// texts are the cases with greedily generated text of transformers and PEFT.
var texts = []refCase{
	full("gpt2", "base"), lora("gpt2", "lora", on("c_attn")).onXLA(), prompt("gpt2"), prefix("gpt2"),
	full("llama", "base"), lora("llama", "lora", on("q_proj", "v_proj")), prompt("llama").onXLA(), prefix("llama"),
	full("llama3", "base"), full("mistral", "base"), full("qwen2", "base"), full("qwen3", "base"),
	full("t5", "base"), lora("t5", "lora", on("q", "v")).onXLA(), prompt("t5"), prefix("t5"), full("t5-v1_1", "base"),
}

// Each family and method generates the same text as transformers and PEFT.
func TestGreedyTextEqualsTransformers_XLA(t *testing.T) {
	for _, c := range texts {
		t.Run(c.model+"/"+c.name, func(t *testing.T) {
			backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
				if be.Kind() != backend.Go && !c.xla && os.Getenv(allOnXLA) == "" {
					t.Skip("another case of the family is on XLA")
				}
				longOnXLA(t, be, c.model)

				s := c.start(t, openModel(t, be, c.model), openFixture(t, c.model+"/"+c.name))
				runs := "generate-" + c.name
				if c.name == "base" {
					runs = "generate"
				}
				checkRuns(t, s, openRuns(t, c.model+"/"+runs))
			})
		})
	}
}

// checkRuns continues all prompts in one batch, and on the Go backend each alone (XLA
// would compile again).
func checkRuns(t *testing.T, s *Session, runs []run) {
	t.Helper()
	var prompts, want [][]int32
	for _, r := range runs {
		prompts = append(prompts, r.Input)
		want = append(want, r.Output)
	}

	got, err := s.GenerateGreedy(prompts, 12, -1)
	if err != nil {
		t.Fatal(err)
	}

	for i := range want {
		if !slices.Equal(got[i], want[i]) {
			t.Errorf("prompt %d in a batch: %v, want %v", i, got[i], want[i])
		}

		if s.model.compute.Name() != "go" {
			continue
		}
		alone, err := s.GenerateGreedy(prompts[i:i+1], 12, -1)
		if err != nil || !slices.Equal(alone[0], want[i]) {
			t.Errorf("prompt %d alone: %v, want %v, %v", i, alone, want[i], err)
		}
	}
}

func TestGenerateStops(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	prompt := openRuns(t, "generate")[0].Input
	many := slices.Repeat([][]int32{prompt}, 2*generateRows+1) // more than one batch

	// The greedy tokens are 38 236 236 236 236 42 243 64 83 83 120 38.
	got, err := s.GenerateGreedy(many, 12, 43)
	if err != nil || len(got) != len(many) {
		t.Fatalf("%d texts, want %d, %v", len(got), len(many), err)
	}

	for stop, want := range map[int32]int{83: 8, 38: 0, -1: 12} {
		got, err := s.GenerateGreedy(many[:1], 12, stop)
		if err != nil || len(got[0]) != want {
			t.Errorf("until %d: %v, want %d tokens, %v", stop, got, want, err)
		}
	}

	if _, err := s.GenerateGreedy([][]int32{prompt}, 59, -1); !errors.Is(err, ErrTooLong) {
		t.Errorf("a text longer than the context: error %v", err)
	}
	if _, err := s.GenerateGreedy([][]int32{{}}, 1, -1); !errorMatches(err, "is empty") {
		t.Errorf("an empty prompt: error %v", err)
	}
}

// GenerateGreedy calls Generate with greedy decoding.
func (s *Session) GenerateGreedy(prompts [][]int32, maxNew int, stop int32) ([][]int32, error) {
	return s.Generate(prompts, decoding.Config{MaxNewTokens: maxNew, StopToken: stop})
}
