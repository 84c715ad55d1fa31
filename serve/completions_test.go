package serve

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/data/schema"
	"carillon/export/infertest"
	"carillon/internal/floatbytes"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/predict"
)

const short = "max_steps=3"

// predicted returns what carillon predict prints as JSON.
func predicted(t *testing.T, path string, tokens int, texts ...string) (rows []response) {
	m := must(predict.Open(t.Context(), env, path))
	defer m.Close()

	var out bytes.Buffer
	inputs := schema.Texts(texts...)
	o := carillon.PredictOptions{MaxNewTokens: tokens}
	must(0, m.Table(inputs, must(m.PredictInputs(t.Context(), inputs, o))).WriteJSON(&out))

	for line := range strings.Lines(out.String()) {
		rows = append(rows, response{text: strings.TrimSpace(line)})
	}
	return rows
}

// joined returns the text of a stream of events, and the last object.
func joined(t *testing.T, stream response, path string) (text string, last response) {
	events, ok := strings.CutSuffix(stream.text, "\n\ndata: [DONE]\n\n")
	if !ok {
		t.Errorf("the stream does not end with [DONE]: %s", stream.text)
	}

	for event := range strings.SplitSeq(events, "\n\n") {
		last.text = strings.TrimPrefix(event, "data: ")
		piece, _ := last.at(path).(string)
		text += piece
	}
	return text, last
}

// All requests arrive at once, for adapters of each method on one base.
func TestAnswersAreThoseOfPredict(t *testing.T) {
	t.Parallel()
	base := newBase(t)
	models := []carillon.NamedModel{}
	for method, data := range map[string]string{"lora": chats, "prefix": answers, "prompt": answers, "adapter": answers, "full": answers} {
		if method != "lora" && method != "prefix" && !testtool.WithLongTests() {
			continue
		}

		set := []string{short, "learning_rate=0.05", "method=" + method}
		if data == chats {
			set = append(set, "chat_template=chatml")
		}
		r := trainRun(t, base, data, set...)
		models = append(models, carillon.NamedModel{Name: method, Path: r.Path("")})
	}
	s := start(t, models...)

	var all sync.WaitGroup
	wanted := map[string]string{}
	for _, m := range models {
		wanted[m.Name] = predicted(t, m.Path, 6, "q 7")[0].string("answer")
	}

	for name, want := range wanted {
		for _, ask := range []struct{ route, params, path string }{
			{"completions", `"prompt": "q 7"`, "choices.0.text"},
			{
				"chat/completions", `"messages": [{"role": "user", "content": [{"type": "text", "text": "q 7"}]}]`,
				"choices.0.message.content",
			},
			{
				"chat/completions",
				`"messages": [{"role": "user", "content": "q 7"}], "stream": true, "stream_options": {"include_usage": true}`,
				"choices.0.delta.content",
			},
		} {
			all.Go(func() {
				r := s.do("POST /v1/"+ask.route, fmt.Sprintf(`{"model": %q, "max_tokens": 6, %s}`, name, ask.params))
				got := r.string(ask.path)
				if strings.Contains(ask.params, "stream") {
					got, r = joined(t, r, ask.path)
				}
				if got != want || want == "<nil>" || r.at("usage.prompt_tokens") == nil {
					t.Errorf("%s, %s: %q in %s, want %q", name, ask.params, got, r.text, want)
				}
			})
		}
	}
	all.Wait()

	if n := len(s.ok("GET /v1/models", "").at("data").([]any)); n != len(models)+1 {
		t.Errorf("%d models, want the runs and their base", n)
	}
}

func TestClassesAreThoseOfPredict(t *testing.T) {
	t.Parallel()
	base := newBase(t)
	for _, method := range []string{"lora", "feature"} {
		run := trainRun(t, base, classes, short, "method="+method).Path("")
		s := start(t, carillon.NamedModel{Path: run})
		want := predicted(t, run, 0, "it goes up", "down")

		for _, input := range []string{`["it goes up", "down"]`, `[{"text": "it goes up"}, {"text": "down"}]`} {
			got := s.ok("POST /v1/predict", `{"model": "run", "input": %s}`, input)
			if !strings.Contains(got.text, strings.Join(strings.Fields(want[1].text), "")) {
				t.Errorf("%s: %s, want %s", method, got.text, want[1].text)
			}
		}

		reply := s.ok("POST /v1/chat/completions", `{"model": "run", "messages": [{"role": "user", "content": "down"}]}`)
		if reply.at("choices.0.message.content") != want[1].at("prediction") || reply.at("choices.0.probabilities.up") == nil {
			t.Errorf("%s: %s, want %s", method, reply.text, want[1].text)
		}

		low := s.ok("POST /v1/predict", `{"model": "run", "input": ["it goes up", "down"], "threshold": 1e-30}`)
		if !strings.Contains(low.text, `"prediction":"up"`) || strings.Contains(low.text, `"prediction":"down"`) {
			t.Errorf("%s: %s, want only the second class", method, low.text)
		}

		s.refuses(s.do("POST /v1/predict", `{"model": "run", "input": "a", "threshold": 2}`), 400, "threshold: 2")
		s.refuses(s.do("POST /v1/completions", `{"model": "run", "prompt": "a"}`), 400, "does not generate text")
		s.refuses(s.do("POST /v1/embeddings", `{"model": "run", "input": "a"}`), 400, "use a full model")
		s.refuses(s.do("POST /v1/predict", `{"model": "run", "input": [{"body": "a", "title": "b"}]}`), 400, `"text"`)
		s.refuses(s.do("POST /v1/predict", `{"model": "run", "input": [{"review": "a", "title": "b"}]}`), 400, `"text"`)
	}
}

func TestAnEmbeddingDoesNotDependOnItsFormat(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	r := s.ok("POST /v1/embeddings", `{"model": "tiny", "input": ["one text", "another, which is longer"]}`)
	plain := r.at("data.0.embedding").([]any)
	coded := s.ok("POST /v1/embeddings", `{"model": "tiny", "input": "one text", "encoding_format": "base64"}`).string("data.0.embedding")

	product := 0.0
	for i, x := range floatbytes.Numbers[float32](must(base64.StdEncoding.DecodeString(coded))) {
		product += float64(x) * plain[i].(float64)
	}
	if len(plain) != 16 || product < 0.99999 || product > 1.00001 {
		t.Errorf("%d values, whose product with those in base64 is %v; want 16 and 1", len(plain), product)
	}
}

func TestASeedRepeatsAnAnswer(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	var texts []string
	for _, seed := range []string{"1", "1", "2", "null", "null"} {
		r := s.ok("POST /v1/completions", `{"model": "tiny", "prompt": "a", "max_tokens": 20, "temperature": 2, "seed": %s}`, seed)
		texts = append(texts, r.string("choices.0.text"))
	}

	if len(slices.Compact(slices.Clone(texts))) != 4 || texts[0] != texts[1] {
		t.Errorf("%q, want only the first two equal", texts)
	}
}

// badRequests are also the seeds of FuzzRequests.
var badRequests = []struct {
	route, params string
	status        int
	want          string
}{
	{"completions", `"prompt": "a", "n": 1, "logprobs": null, "presence_penalty": 0.0, "max_tokens": 0`, 400, "max_tokens: 0; expected 1"},
	{"completions", `"prompt": "a", "best_of": 2`, 400, "best_of: not supported by this server: set it to 1"},
	{"completions", `"prompt": ["a", "b"], "n": 200`, 400, "1 to 256 choices"},
	{"completions", `"prompt": ""`, 400, "empty"},
	{"completions", `"prompt": "a", "grammar": "b"`, 400, `does not support "grammar"`},
	{"completions", `"prompt": [1, -2]`, 400, "has the token -2"},
	{"completions", `"prompt": "a", "temperature": -1`, 400, "temperature"},
	{"completions", `"prompt": "a", "stop": [""]`, 400, "stop: expected at most"},
	{"completions", `"prompt": "` + strings.Repeat("é ", 300) + `"`, 400, "256"},
	{"completions", `"prompt": "` + strings.Repeat("a", maxBody) + `"`, 413, "at most 1.0 MiB"},
	{"completions", `"prompt": "a", "model": "../tiny"`, 404, `no model "../tiny"`},
	{"completions", `"prompt": `, 400, "not a JSON object"},
	{"completions", `"prompt": [5, null]`, 400, "has a null"},
	{"completions", `"prompt": "a", "top_p": 2`, 400, "top_p: 2"},
	{"completions", `"prompt": "a", "top_k": -5`, 400, "top_k: -5"},
	{"chat/completions", `"messages": [{"role": "user", "contnet": "a"}]`, 400, "has no key content"},
	{"chat/completions", `"messages": [{"role": "user", "content": ["a", {"type": "text", "txet": "b"}]}]`, 400, "with the key text"},
	{"chat/completions", `"messages": []`, 400, "messages: missing"},
	{"chat/completions", `"messages": [{"role": "bell", "content": "a"}]`, 400, `role "bell"`},
	{"chat/completions", `"messages": [{"role": "user", "content": [{"type": "image_url"}]}]`, 400, "parts of type text"},
	{"chat/completions", question + `, "tool_choice": "required"`, 400, "cannot force"},
	{"responses", `"input": "a", "previous_response_id": "b"`, 400, "previous_response_id"},
	{
		"chat/completions", `"messages": [{"role": "user", "content": "a"}, {"role": "user", "content": "b"}], "stream": true`, 400,
		"expected a single user message",
	},
	{"embeddings", `"input": ""`, 400, "text 1 is empty"},
	{"embeddings", `"input": "a", "dimensions": 3`, 400, "this model has 16"},
	{"predict", `"input": ["a", {"text": "b"}]`, 400, "item 2"},
	{"predict", `"input": [{"text": "a", "text": "b"}]`, 400, "appears twice"},
	{"predict", `"input": []`, 400, "0 texts"},
	{"fine_tuning/jobs", `"training_file": "/etc/passwd"`, 400, "training_file: there is no file"},
	{"assistants", `"a": 1`, 404, "has no POST /v1/assistants"},
}

func TestBadRequestsAreExplained(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	for _, tt := range badRequests {
		s.refuses(s.do("POST /v1/"+tt.route, `{"model": "tiny", `+tt.params+`}`), tt.status, tt.want)
	}
}

// No request body may cause a server error, and every refusal has a message.
func FuzzRequests(f *testing.F) {
	routes := []string{"completions", "chat/completions", "responses", "embeddings", "rerank", "predict", "fine_tuning/jobs", "files"}
	for _, tt := range badRequests {
		if len(tt.params) < 1000 {
			f.Add(uint8(slices.Index(routes, tt.route)), `{"model": "tiny", `+tt.params+`}`)
		}
	}

	s := start(f, newBase(f))
	handler := s.handler()
	f.Fuzz(func(t *testing.T, route uint8, body string) {
		own := *s
		own.t = t

		// A valid request may take longer than the 10 s after which the fuzzer reports a hang, so the client disconnects.
		ctx, disconnect := context.WithTimeout(t.Context(), 3*time.Second)
		defer disconnect()

		w := httptest.NewRecorder()
		handler.ServeHTTP(w, own.request("POST /v1/"+routes[int(route)%len(routes)], body).WithContext(ctx))

		r := response{w.Code, w.Body.String()}
		isUnexplained := r.status != 200 && r.at("error.message") == nil
		if ctx.Err() == nil && (r.status >= 500 || isUnexplained) {
			t.Errorf("%d %s", r.status, r.text)
		}
	})
}

// hangingUp is a client that disconnects when its stream begins. It records all that the server still writes.
type hangingUp struct {
	*httptest.ResponseRecorder
	disconnect func()
}

func (h hangingUp) WriteHeader(status int) {
	h.disconnect()
	h.ResponseRecorder.WriteHeader(status)
}

func TestADisconnectStopsTheComputation(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	// The model sees the disconnect before its next token, so only the text that it has held back and the error follow.
	const maxEvents = 1 + 2

	const body = `{"model": "tiny", "prompt": "a", "max_tokens": 200, "stream": true}`
	if n := strings.Count(s.ok("POST /v1/completions", body).text, "data: "); n < 50 {
		t.Fatalf("the whole answer has %d events, too few to tell it from one that was stopped", n)
	}

	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	client := hangingUp{ResponseRecorder: httptest.NewRecorder(), disconnect: disconnect}
	s.handler().ServeHTTP(client, s.request("POST /v1/completions", body).WithContext(ctx))

	events := strings.Split(strings.TrimSpace(client.Body.String()), "\n\n")
	if len(events) > maxEvents {
		t.Errorf("%d events despite a disconnect, want at most %d", len(events), maxEvents)
	}
	if last := events[len(events)-1]; !strings.Contains(last, "was cancelled") {
		t.Errorf("the last event is %s, want the error of a cancelled request", last)
	}
}

// Published embedding models have no head.
func TestAnEncoderWithoutAHeadGivesOnlyEmbeddings(t *testing.T) {
	t.Parallel()
	s := start(t, carillon.NamedModel{Name: "bare", Path: headless(t)})
	s.ok("POST /v1/embeddings", `{"model": "bare", "input": "a"}`)

	for route, params := range map[string]string{
		"predict":          `"input": [{"text": "a"}]`,
		"completions":      `"prompt": "a"`,
		"chat/completions": `"messages": [{"role": "user", "content": "a"}]`,
	} {
		s.refuses(s.do("POST /v1/"+route, `{"model": "bare", `+params+`}`), 400, "is an encoder, and gives only embeddings")
	}

	if page := s.ok("POST /try", "model=bare&text=a"); !strings.Contains(page.text, "gives only embeddings") {
		t.Error(page.text)
	}
}

func headless(t *testing.T) string {
	const config = `{"model_type": "bert", "architectures": ["BertForMaskedLM"], "vocab_size": 260, "hidden_size": ` +
		`16, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 16, "max_position_embeddings": 64}`
	dir := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), dir, config, 260, 1))

	path := filepath.Join(dir, "model.safetensors")
	tensors := slices.DeleteFunc(must(safetensors.Decode(must(os.ReadFile(path)))), func(x safetensors.Tensor) bool {
		return strings.HasPrefix(x.Name, "cls.")
	})

	var file bytes.Buffer
	must(0, safetensors.Write(&file, safetensors.F32, tensors))
	must(0, os.WriteFile(path, file.Bytes(), 0o644))
	must(0, os.WriteFile(filepath.Join(dir, "config.json"), []byte(strings.Replace(config, "BertForMaskedLM", "BertModel", 1)), 0o644))
	return dir
}

func TestLongPromptsAreRefused(t *testing.T) {
	t.Parallel()
	s := startWith(t, Config{Models: []carillon.NamedModel{newBase(t)}, MaxPromptTokens: 10})
	for route, param := range map[string]string{"completions": "prompt", "predict": "input", "embeddings": "input"} {
		s.ok("POST /v1/"+route, `{"model": "tiny", %q: "0123456789"}`, param)
		s.refuses(s.do("POST /v1/"+route, fmt.Sprintf(`{"model": "tiny", %q: "0123456789a"}`, param)), 400,
			"has 11 tokens; the maximum input length is 10")
	}
}

// newAdapters makes adapters of one base, which are named by their numbers.
func newAdapters(t *testing.T, n int) (adapters []carillon.NamedModel) {
	base := newBase(t)
	for i := range n {
		adapters = append(adapters, carillon.NamedModel{Name: fmt.Sprint(i), Path: t.TempDir()})
		must(0, infertest.Adapter(backendtest.Go(t), base.Path, adapters[i].Path, float32(i+1)))
	}
	return adapters
}

func TestMoreAdaptersThanStayInMemoryKeepTheirAnswers(t *testing.T) {
	t.Parallel()
	adapters := newAdapters(t, 6)
	s := start(t, adapters...)
	for _, a := range slices.Concat(adapters, adapters) {
		if got, want := s.answer(a.Name), predicted(t, a.Path, 5, "q 1")[0].string("answer"); got != want {
			t.Errorf("adapter %s: %q, want %q", a.Name, got, want)
		}
	}
}
