package system

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/run/report"
)

// These environment variables name the programs that the tests compare with. test/README.md says how to get them.
const (
	pythonEnv = "CARILLON_PYTHON"    // a Python with torch, transformers, peft and adapters
	llamaEnv  = "CARILLON_LLAMA_CPP" // llama.cpp's llama-completion
	ollamaEnv = "CARILLON_OLLAMA"    // the program ollama
)

// A model that Carillon trains has the same loss in the Python libraries, and the other way around. The test covers
// 23 pairs of model and method, and their merged models. With -short, the libraries only load one result of each of six methods.
func TestCirclesWithPython(t *testing.T) {
	args := []string{"../../model/testdata"}
	if testing.Short() {
		args = append(args, "--short")
	}

	runPython(t, "circles.py", args...)
}

// With dslim/bert-base-NER, Carillon finds the same entities as the pipeline of transformers. The scores for entities
// and for multiple labels equal those of seqeval and scikit-learn.
func TestPythonHasTheSameLabels(t *testing.T) { runPython(t, "labels.py", "../../recipes/data") }

// The tokenizers of published models give the same tokens as in Python.
func TestPythonHasTheSameTokens(t *testing.T) { runPython(t, "tokens.py", os.Args[0]) }

// Embedding models and rerankers have the same losses, gradients and outputs as in sentence-transformers.
func TestPythonHasTheSameEmbeddingsAndScores(t *testing.T) {
	needModules(t, "sentence_transformers")
	runPython(t, "sentences.py", t.TempDir())
}

// The code in the model card of a classifier on embeddings gives Carillon's probabilities.
func TestPythonRunsTheCardsOfClassifiers(t *testing.T) {
	needModules(t, "sentence_transformers")
	dir := t.TempDir()
	runPython(t, "sentences.py", dir, "classifiers")

	var runs []string
	for _, name := range []string{"texts-lora/adapter", "texts-full/model", "pairs-lora/adapter", "pairs-full/model"} {
		result := filepath.Join(dir, "classifier-"+name)
		card, err := report.Card(t.Context(), result, result)
		if err != nil {
			t.Fatal(err)
		}

		runs = append(runs, filepath.Dir(result))
		if err := os.WriteFile(filepath.Join(filepath.Dir(result), "card.md"), []byte(card), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	runPython(t, "cards.py", runs...)
}

// needModules skips a test if Python lacks one of the modules.
func needModules(t *testing.T, names ...string) {
	t.Helper()
	python := program(t, pythonEnv)

	const code = "import importlib.util, sys; print(*(m for m in sys.argv[1:] if not importlib.util.find_spec(m)), end='')"
	missing, err := testtool.Command(t, python, append([]string{"-c", code}, names...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	if len(missing) > 0 {
		t.Skipf("%s lacks %s", python, missing)
	}
}

// Preferences, reward models and GRPO have TRL's losses and gradients, PEFT loads their results, and OpenAI's package runs a dpo job.
func TestPythonComparesAnswersAlike(t *testing.T) {
	needModules(t, "trl", "openai")
	runPython(t, "answers.py", t.TempDir())
}

// runPython runs a script, whose first argument is the path of a newly built carillon.
func runPython(t *testing.T, script string, args ...string) {
	t.Helper()
	python := program(t, pythonEnv)
	out, err := testtool.Command(t, python, append([]string{"-W", "ignore", script, buildCarillon(t)}, args...)...).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}

// Carillon fine-tunes a real model from the Hugging Face Hub. llama.cpp then gives the same answers as Carillon.
func TestAnswersOfLlamaCpp(t *testing.T) {
	llama := program(t, llamaEnv)
	dir := t.TempDir()
	carillon := buildCarillon(t)

	run := func(name string, args ...string) string {
		t.Helper()
		cmd := testtool.Command(t, name, args...)
		var errs bytes.Buffer
		cmd.Dir = "../.." // The recipe's paths are relative to the repository's root.
		cmd.Stderr = &errs

		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s %q: %v\n%s", name, args, err, errs.String())
		}
		return string(out)
	}

	run(carillon, "train", "recipes/assistant.yaml", "--nodes", "1", "--set", "max_steps=4", "--out",
		filepath.Join(dir, "run"))
	adapter := filepath.Join(dir, "run", "adapter")
	merged := filepath.Join(dir, "merged")
	run(carillon, "export", adapter, "--out", merged, "--format", "gguf", "--dtype", "f16")

	for _, prompt := range []string{"The capital of France is", "Water boils at", "def add(a, b):\n", "Zwölf Glocken läuten: 1, 2, 3,"} {
		want := run(carillon, "predict", adapter, "--chat=false", "--max-new-tokens", "16", prompt)
		want = strings.TrimSpace(strings.TrimSuffix(want, "[cut]\n"))

		got := run(llama, "-m", filepath.Join(merged, "model-f16.gguf"), "-no-cnv", "--temp", "0", "-n", "16", "--no-display-prompt", "-p",
			prompt)
		got, _, _ = strings.Cut(got, "[end of text]")
		if got = strings.TrimSpace(got); got != want || want == "" {
			t.Errorf("%q: llama.cpp answers %q, Carillon %q", prompt, got, want)
		}
	}
}

// SmolLM2 without a chat template learns ChatML with two new tokens and the default LoRA. Its answers end, and PEFT,
// transformers and llama.cpp give the same ones.
func TestPythonAndLlamaCppAnswerWithNewTokens(t *testing.T) {
	runPython(t, "chatml.py", program(t, llamaEnv), "../../recipes/data/bell.jsonl", t.TempDir())
}

// program returns a program that an environment variable names, and skips the test without it.
func program(t *testing.T, env string) string {
	t.Helper()
	path := os.Getenv(env)
	if path == "" {
		t.Skipf("%s is not set: see test/README.md", env)
	}
	return path
}

func buildCarillon(t *testing.T) string {
	t.Helper()
	exe := filepath.Join(t.TempDir(), "carillon")
	if out, err := testtool.Command(t, "go", "build", "-o", exe, "../../cmd/carillon").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return exe
}
