package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/data/cache"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/job/recipe"
)

func TestMain(m *testing.M) {
	cache.MaxInMemory = 1 << 20 // A small file must be able to reach a job's limit for temporary files.
	carillon.RunChild()
	testtool.NoRaceExitDelay()
	testtool.Overlap(4)
	m.Run()
}

var env = carillon.Env{Backend: backend.Go, Offline: true}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// newBase makes a tiny GPT-2, which a server offers as "tiny". It never ends an answer by itself.
func newBase(t testing.TB) carillon.NamedModel {
	const config = `{"model_type": "gpt2", "vocab_size": 260, "n_embd": 16, "n_head": 2, "n_layer": 1, "n_positions": ` +
		`256, "initializer_range": 0.3, "eos_token_id": 259}`
	dir := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), dir, config, 260, 1))
	return carillon.NamedModel{Name: "tiny", Path: dir}
}

// lines returns 24 records. In format, %[1]d stands for the record's number, and %[2]s for "up" or "down".
func lines(format string) string {
	var text strings.Builder
	for i := range 24 {
		fmt.Fprintf(&text, format+"\n", i, []string{"up", "down"}[i%2])
	}
	return text.String()
}

var (
	answers = lines(`{"prompt": "q %d", "completion": " %s"}`)
	classes = lines(`{"text": "it goes %[2]s %[1]d", "label": "%[2]s"}`)
	chats   = lines(
		`{"messages": [{"role": "system", "content": "hi"}, {"role": "user", "content": "q %d"}, {"role": "assistant", "content": "%s"}]}`)
)

// trainRun trains as carillon train does, and returns the run.
func trainRun(t *testing.T, base carillon.NamedModel, data string, set ...string) *carillon.Run {
	dir := t.TempDir()
	must(0, os.WriteFile(filepath.Join(dir, "data.jsonl"), []byte(data), 0o644))

	text := fmt.Sprintf("base_model: %q\ndatasets: [{path: %q}]\nmethod: lora\nwatch: none\noutput_dir: %q\n",
		base.Path, filepath.Join(dir, "data.jsonl"), filepath.Join(dir, "run"))
	recipe := must(must(recipe.Parse("r.yaml", []byte(text))).With(set...))

	return must(carillon.Train(testtool.Context(t), env, must(carillon.NewPlan(t.Context(), env, recipe)), carillon.TrainOptions{}))
}

// testServer is a running server, and its client.
type testServer struct {
	*Server
	t        testing.TB
	log      func() string
	stop     func()
	client   *http.Client
	url, key string
}

func start(t testing.TB, models ...carillon.NamedModel) *testServer {
	return startWith(t, Config{Models: models})
}

func startWith(t testing.TB, c Config) *testServer { return startIn(t, env, c) }

func startIn(t testing.TB, env carillon.Env, c Config) *testServer {
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	c.Dir = cmp.Or(c.Dir, t.TempDir())

	var mu sync.Mutex
	var lines string
	env.OnEvent = func(e carillon.Event) {
		mu.Lock()
		defer mu.Unlock()
		lines += fmt.Sprintln(e)
	}
	log := func() string {
		mu.Lock()
		defer mu.Unlock()
		return lines
	}

	ctx, cancel := context.WithCancel(context.Background())
	s := must(Listen(ctx, env, c))
	done := make(chan error)
	go func() { done <- s.Serve(ctx) }()

	stop := sync.OnceFunc(func() {
		cancel()
		if err := testtool.Receive(t, done); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)

	return &testServer{Server: s, t: t, log: log, stop: stop, client: &http.Client{Timeout: testtool.Limit(t)}, url: s.URL()}
}

// response is an answer of the server.
type response struct {
	status int
	text   string
}

// at returns the JSON value at a path such as data.0.id, or nil.
func (r response) at(path string) (value any) {
	_ = json.Unmarshal([]byte(r.text), &value)
	for name := range strings.SplitSeq(path, ".") {
		list, _ := value.([]any)
		fields, _ := value.(object)
		if i, err := strconv.Atoi(name); err == nil && i < len(list) {
			value = list[i]
		} else {
			value = fields[name]
		}
	}
	return value
}

func (r response) string(path string) string { return fmt.Sprint(r.at(path)) }

// request makes a request for a route, such as "GET /v1/models".
func (s *testServer) request(route, body string) *http.Request {
	method, path, _ := strings.Cut(route, " ")
	r := must(http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body)))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // This is curl's default.
	if s.key != "" {
		r.Header.Set("Authorization", "Bearer "+s.key)
	}
	return r
}

func (s *testServer) send(r *http.Request) response {
	got := must(s.client.Do(r))
	defer got.Body.Close()
	return response{got.StatusCode, string(must(io.ReadAll(got.Body)))}
}

func (s *testServer) do(route, body string) response { return s.send(s.request(route, body)) }

// ok sends a request that must succeed. It formats the body with fmt.Sprintf.
func (s *testServer) ok(route, format string, args ...any) response {
	s.t.Helper()
	r := s.do(route, fmt.Sprintf(format, args...))
	if r.status != http.StatusOK {
		s.t.Fatalf("%s: %d %s", route, r.status, r.text)
	}
	return r
}

// refuses checks the status of an answer, and a part of its message.
func (s *testServer) refuses(r response, status int, want string) {
	s.t.Helper()
	if r.status != status || !strings.Contains(r.string("error.message"), want) {
		s.t.Errorf("%d %s, want %d and %q", r.status, r.text, status, want)
	}
}

func (s *testServer) sendFile(route, name, purpose, content string) response {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	must(io.WriteString(must(form.CreateFormFile("file", name)), content))
	must(0, form.WriteField("purpose", purpose))
	must(0, form.Close())

	r := s.request(route, body.String())
	r.Header.Set("Content-Type", form.FormDataContentType())
	return s.send(r)
}

// uploaded uploads a file, and returns its id. The file has the name that OpenAI's client uses for raw bytes.
func (s *testServer) uploaded(content string) string {
	return s.sendFile("POST /v1/files", "upload", "fine-tune", content).string("id")
}

const jobsPath = "/v1/fine_tuning/jobs"

// create starts a job with further parameters, and returns its path.
func (s *testServer) create(model, data, params string) string {
	s.t.Helper()
	return jobsPath + "/" + s.ok("POST "+jobsPath, `{"model": %q, "training_file": %q, %s}`, model, s.uploaded(data), params).string("id")
}

// until waits until a job has a status, and returns the job.
func (s *testServer) until(path, status string) (j response) {
	s.t.Helper()
	testtool.Until(s.t, "a job that is "+status, func() bool {
		j = s.ok("GET "+path, "")
		if j.at("status") != status && j.at("finished_at") != nil {
			s.t.Fatalf("want %s: %s", status, j.text)
		}
		return j.at("status") == status
	})
	return j
}

// untilEvent waits until one of a job's events has a text.
func (s *testServer) untilEvent(path, text string) {
	s.t.Helper()
	testtool.Until(s.t, "an event with "+text, func() bool {
		return strings.Contains(s.ok("GET "+path+"/events?limit=1000", "").text, text)
	})
}
