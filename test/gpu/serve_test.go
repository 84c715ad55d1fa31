package gpu

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/job/tasks"
)

// The job's node shares the GPU with the server, which has used it before and uses it again.
func TestServeIsNearTheHost(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t) // The job uses bf16 by default, as it does on the fake GPU.
	base := writeBase(t, llama)
	records := writeRecords(t, records[tasks.CausalLM])

	type results struct {
		embedding   []float64
		base, tuned completion
	}
	use := func(m machine) (r results) {
		s := m.serve(base)
		r.base = s.complete("tiny")
		r.embedding = s.embed("tiny")
		r.tuned = s.complete(s.fineTune("tiny", records))
		return r
	}

	want := use(onHost(t, backend.FakeGPU))
	got := use(newMachine(t, "l4"))

	if got.base.Text != want.base.Text || got.tuned.Text != want.tuned.Text {
		t.Errorf("the texts are %q and %q, want %q and %q", got.base.Text, got.tuned.Text, want.base.Text, want.tuned.Text)
	}
	checkNear(t, "the base model's log-probabilities", got.base.Logprobs.Tokens, want.base.Logprobs.Tokens, float32Tolerance)
	checkNear(t, "the tuned model's log-probabilities", got.tuned.Logprobs.Tokens, want.tuned.Logprobs.Tokens, bf16Tolerance)
	checkNear(t, "the embedding", got.embedding, want.embedding, float32Tolerance)
}

// server is a running carillon serve.
type server struct {
	t   *testing.T
	api string // base URL of the API
}

// serve serves a model with the name tiny until the test ends.
func (m machine) serve(model string) server {
	m.t.Helper()
	cmd := m.command(*program, "serve", "tiny="+model, "--backend", m.backend, "--listen", "127.0.0.1:0")
	cmd.Stderr = m.t.Output()
	stdout, err := cmd.StdoutPipe()
	check(m.t, err)

	check(m.t, cmd.Start())
	m.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // Signal fails if the server has ended.
		_ = cmd.Wait()
	})

	address := regexp.MustCompile(`http://\S+/v1`)
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if api := address.FindString(lines.Text()); api != "" {
			return server{t: m.t, api: api}
		}
	}
	m.t.Fatal("the server has ended without printing its address")
	return server{}
}

// call sends a request, and decodes its answer into result.
func (s server) call(method, path, contentType, body string, result any) {
	s.t.Helper()
	request, err := http.NewRequestWithContext(testtool.Context(s.t), method, s.api+path, strings.NewReader(body))
	check(s.t, err)
	request.Header.Set("Content-Type", contentType)

	response, err := http.DefaultClient.Do(request)
	check(s.t, err)
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	check(s.t, err)
	if response.StatusCode != http.StatusOK {
		s.t.Fatalf("%s %s: %s: %s", method, path, response.Status, text)
	}
	check(s.t, json.Unmarshal(text, result))
}

func (s server) post(path, body string, result any) {
	s.t.Helper()
	s.call(http.MethodPost, path, "application/json", body, result)
}

type completion struct {
	Text     string
	Logprobs struct {
		Tokens []float64 `json:"token_logprobs"`
	}
}

func (s server) complete(model string) completion {
	s.t.Helper()
	var result struct{ Choices [1]completion }
	s.post("/completions", fmt.Sprintf(`{"model": %q, "prompt": "7 is", "max_tokens": 6, "logprobs": 0}`, model), &result)
	return result.Choices[0]
}

func (s server) embed(model string) []float64 {
	s.t.Helper()
	var result struct {
		Data [1]struct{ Embedding []float64 }
	}
	s.post("/embeddings", fmt.Sprintf(`{"model": %q, "input": "the bell rose"}`, model), &result)
	return result.Data[0].Embedding
}

// fineTune trains a model on a file, and returns the name of the result.
func (s server) fineTune(model, path string) string {
	s.t.Helper()
	records, err := os.ReadFile(path)
	check(s.t, err)

	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	part, err := form.CreateFormFile("file", "data.jsonl")
	check(s.t, err)
	_, err = part.Write(records)
	check(s.t, err)
	check(s.t, form.WriteField("purpose", "fine-tune"))
	check(s.t, form.Close())

	var file struct{ ID string }
	s.call(http.MethodPost, "/files", form.FormDataContentType(), body.String(), &file)

	var job struct {
		ID     string
		Status string
		Error  any
		Result string `json:"fine_tuned_model"`
	}
	const keys = `"max_steps": 2, "lanes": 2, "micro_batch_size": 2, "length_buckets": [16], "val_set_size": 0, "watch": "none",
		"learning_rate": 0.01, "lr_scheduler": "constant", "compression": "q32", "adam_epsilon": 1e-4`
	s.post("/fine_tuning/jobs", fmt.Sprintf(`{"model": %q, "training_file": %q, "carillon": {%s}}`, model, file.ID, keys), &job)

	testtool.Poll(s.t, time.Second, testtool.Limit(s.t), "the job's end", func() bool {
		s.call(http.MethodGet, "/fine_tuning/jobs/"+job.ID, "", "", &job)
		return job.Status == "succeeded" || job.Error != nil
	})
	if job.Error != nil {
		s.t.Fatalf("the job has failed: %v", job.Error)
	}
	return job.Result
}
