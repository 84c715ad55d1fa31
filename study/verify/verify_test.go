package verify

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/export/infertest"
	"carillon/internal/hub"
	"carillon/internal/testtool"
	"carillon/predict"
)

var env = carillon.Env{Backend: backend.Go, Offline: true}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// decided is a tiny model whose large weights leave few ties among its logits.
const decided = `{"model_type": "gpt2", "vocab_size": 260, "n_embd": 16, "n_head": 2, "n_layer": 1, "n_positions": ` +
	`24, "initializer_range": 1.5, "eos_token_id": 259}`

// newAdapter returns a tiny language model's adapter with a reference of one probe, and its base.
func newAdapter(t *testing.T, strength float32) (adapter, base string) {
	dir := t.TempDir()
	be := must(backend.Open(t.Context(), backend.Options{Name: backend.Go}))
	defer be.Close()

	base = filepath.Join(dir, "base")
	adapter = filepath.Join(dir, "adapter")
	must(0, infertest.Make(be, base, decided, infertest.Vocab, 1))
	must(0, infertest.Adapter(be, base, adapter, strength))

	probes := filepath.Join(dir, "probes.txt")
	must(0, os.WriteFile(probes, []byte("one bell\n"), 0o644))
	must(0, predict.WriteReference(t.Context(), env, adapter, "", predict.Probes{File: probes}))
	return adapter, base
}

func expect(t *testing.T, dir string, o Options, passes bool, says string) {
	t.Helper()
	r := must(Model(t.Context(), env, dir, o))
	if text := r.Document().String(); r.Passed != passes || !strings.Contains(text, says) {
		t.Errorf("got\n%swant passed: %v, and %q", text, passes, says)
	}
}

func TestOutputsHaveATolerance(t *testing.T) {
	adapter, _ := newAdapter(t, 1)
	expect(t, adapter, Options{}, true, "to the last bit")

	r := must(predict.ReadReference(adapter))
	stored := r.Probes[0].Outputs[0]
	for _, tt := range []struct {
		factor float64
		passes bool
		says   string
	}{
		{1 + tolerance/2, true, "within 0.0005"},
		{1 + tolerance*2, false, `"one bell" gives`},
	} {
		r.Probes[0].Outputs[0] = stored * tt.factor
		must(0, os.WriteFile(filepath.Join(adapter, hub.ReferenceFile), must(json.Marshal(r)), 0o644))
		expect(t, adapter, Options{}, tt.passes, tt.says)
	}
}

// serve answers every completion with a model's greedy answer to the probe, cut to a fraction of its length.
// test/system has the test with a real server.
func serve(t *testing.T, dir string, share float64) Options {
	m := must(predict.Open(t.Context(), env, dir))
	defer m.Close()
	prober := predict.Prober{Model: m, Probes: []predict.Probe{{Text: "one bell"}}}
	text := must(prober.Answers(t.Context(), min(must(prober.Room()), checkedTokens+spareTokens)))[0]

	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/completions", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{"choices": []any{map[string]string{"text": text[:int(share*float64(len(text)))]}}})
	})

	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return Options{Server: Server{URL: s.URL, Model: "tiny"}}
}

func TestServer(t *testing.T) {
	testtool.Long(t)
	adapter, base := newAdapter(t, 20)
	expect(t, adapter, serve(t, adapter, 1), true, "the base model would fail 1")
	expect(t, adapter, serve(t, base, 1), false, "all are the base model's")
	expect(t, adapter, serve(t, adapter, 0), false, "1 of 1 answers are not")

	unchanged, base := newAdapter(t, 0)
	expect(t, unchanged, serve(t, base, 1), true, "cannot tell the model from its base")

	unnamed := Server{URL: serve(t, base, 1).Server.URL}
	if _, err := Model(t.Context(), env, adapter, Options{Server: unnamed}); !errors.Is(err, ErrWhichModel) {
		t.Errorf("a server without a list of models: %v", err)
	}
}

func TestFilesThatAHubDoesNotSend(t *testing.T) {
	want := map[string]string{"config.json": "a", "model-q8_0.gguf": "b"}
	if f := compareFiles(nil, want, true); len(f.Missing) != 1 || len(f.NotChecked) != 1 || f.Missing[0] != "config.json" {
		t.Errorf("%+v; want only config.json to be missing", f)
	}
}

func FuzzParseAnswer(f *testing.F) {
	f.Add([]byte(`{"choices":[{"text":"a"},{"message":{"content":null,"reasoning_content":"b"}}]}`))
	f.Add([]byte(`{"choices":[]}`))
	f.Fuzz(func(t *testing.T, reply []byte) {
		if _, err := parseAnswer(reply); err == nil && !json.Valid(reply) {
			t.Errorf("%q is accepted", reply)
		}
	})
}
