package system

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
)

// SmolLM2 is tuned on the example chats, which have a system message. Ollama gets only the Modelfile and the questions, and must
// answer as Carillon does. The f16 file rounds the weights, so a few answers may differ.
func TestAnswersOfOllama(t *testing.T) {
	ollama := program(t, ollamaEnv)
	exe := buildCarillon(t)
	dir := t.TempDir()
	address := testtool.FreePorts(t, 1)[0]
	env := []string{"OLLAMA_HOST=" + address, "OLLAMA_MODELS=" + filepath.Join(dir, "models"), "OLLAMA_NO_CLOUD=1", "HOME=" + dir}

	run := func(env []string, name string, args ...string) {
		t.Helper()
		cmd := testtool.Command(t, name, args...)
		cmd.Dir = "../.." // The recipe's paths are relative to the repository's root.
		cmd.Env = append(cmd.Environ(), env...)
		if text, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, text)
		}
	}

	out := filepath.Join(dir, "run")
	run(nil, exe, "train", "recipes/chats.yaml", "--set", "max_steps=8", "--set", "val_set_size=0", "--set", "watch=none", "--out", out)
	run(nil, exe, "export", out, "--out", filepath.Join(dir, "gguf"), "--format", "gguf", "--dtype", "f16")

	server := testtool.Command(t, ollama, "serve")
	server.Env = append(server.Environ(), env...)
	must(0, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Signal(os.Interrupt) // It then stops the process that runs the model.
		_ = server.Wait()
	})

	testtool.Until(t, "Ollama answers", func() bool {
		r, err := http.Get("http://" + address)
		return err == nil && r.Body.Close() == nil
	})
	run(env, ollama, "create", "tuned", "-f", filepath.Join(dir, "gguf", "Modelfile"))

	m := must(carillon.Open(t.Context(), carillon.Env{}, out))
	defer m.Close()

	const maxTokens = 32
	questions := firstQuestions(t, "../../recipes/data/chats.jsonl", 20)
	var options carillon.PredictOptions
	options.MaxNewTokens = maxTokens

	equal := 0
	for i, want := range must(m.Generate(t.Context(), options, questions...)) {
		if got := askOllama(t, address, questions[i], maxTokens); got == strings.TrimSpace(want.Answer) {
			equal++
		} else {
			t.Logf("%q: Ollama answers %q, and Carillon %q", questions[i], got, want.Answer)
		}
	}

	t.Logf("%d of %d answers are equal", equal, len(questions))
	if equal < 18 {
		t.Error("want at least 18")
	}
}

type ollamaMessage struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

// firstQuestions returns the first user's message of each of the first n conversations in a file.
func firstQuestions(t *testing.T, path string, n int) (questions []string) {
	t.Helper()
	records := json.NewDecoder(bytes.NewReader(must(os.ReadFile(path))))

	for range n {
		var record struct{ Messages []ollamaMessage }
		must(0, records.Decode(&record))

		i := slices.IndexFunc(record.Messages, func(m ollamaMessage) bool { return m.Role == "user" })
		questions = append(questions, record.Messages[i].Content)
	}
	return questions
}

func askOllama(t *testing.T, address, question string, maxTokens int) string {
	t.Helper()
	request := must(json.Marshal(map[string]any{
		"model":    "tuned",
		"messages": []ollamaMessage{{Role: "user", Content: question}},
		"stream":   false,
		"options":  map[string]int{"num_predict": maxTokens, "num_thread": 1},
	}))

	r := must(http.Post("http://"+address+"/api/chat", "application/json", bytes.NewReader(request)))
	defer r.Body.Close()

	var reply struct {
		Message ollamaMessage
		Error   string
	}
	if err := json.NewDecoder(r.Body).Decode(&reply); err != nil || reply.Error != "" {
		t.Fatal(err, reply.Error)
	}
	return strings.TrimSpace(reply.Message.Content)
}
