package hub_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
)

var ring = hub.Repo{Kind: hub.Model, ID: "me/ring", Revision: "main"}

// startWithAccount starts a hub at which this process may publish.
func startWithAccount(t *testing.T) *hubtest.Server {
	s := hubtest.Start(t)
	t.Setenv("HF_TOKEN", hubtest.Token)
	return s
}

// named returns files that hold their own names.
func named(names ...string) map[string][]byte {
	files := map[string][]byte{}
	for _, name := range names {
		files[name] = []byte(name)
	}
	return files
}

func TestPushSendsAModelsFilesAndNoOthers(t *testing.T) {
	others := []string{".env", "data.json", "data.shard", "notes.txt", "optimizer.safetensors", "recipe.yaml"}
	for _, own := range [][]string{
		{"Modelfile", "README.md", "config.json", "model-f16.gguf", "model.safetensors", "tokenizer.json"},
		{"config.json", "first.safetensors", "model.safetensors.index.json"},
		{"adapter_config.json", "adapter_model.safetensors", "carillon.json", "chat_template.jinja"},
		{"adapter.safetensors", "adapter_config.json", "head_config.json", "model_head.safetensors"},
		{"feature.json", "feature.safetensors"},
		{"words.json"},
	} {
		s := startWithAccount(t)
		files := named(slices.Concat(own, others)...)
		if index := "model.safetensors.index.json"; files[index] != nil {
			files[index] = []byte(`{"weight_map": {"a": "first.safetensors"}}`)
		}

		var said strings.Builder
		_, err := hub.New(&said).Push(t.Context(), ring, dirWith(t, files), nil, true, "ring")
		if got := slices.Sorted(maps.Keys(s.Files(ring.ID))); err != nil || !slices.Equal(got, own) {
			t.Errorf("%q were sent, %v; want %q", got, err, own)
		}

		sent, leftOut, _ := strings.Cut(said.String(), "left out")
		if slices.ContainsFunc(own, func(name string) bool { return !strings.Contains(sent, name) }) ||
			!strings.Contains(leftOut, strings.Join(others, ", ")) {
			t.Errorf("the messages do not list the files:\n%s", &said)
		}
	}
}

func TestPushRefusesAFolderWithoutAModel(t *testing.T) {
	s := startWithAccount(t)
	for _, names := range [][]string{
		{"README.md", "data.jsonl", "data.shard", "recipe.yaml"},
		{"README.md", "config.json"}, // Any program may have a config.json.
		{"adapter_config.json", "adapter_model.bin"},
		{"config.json", "model.safetensors/x"},
	} {
		_, err := push(t, dirWith(t, named(names...)))
		if asked := s.Requests(); err == nil || !strings.Contains(err.Error(), "holds no model, adapter or classifier") || len(asked) > 0 {
			t.Errorf("%q: %v, after the requests %q", names, err, asked)
		}
	}
}

func TestPushSendsNothingUnlessTheRepositoryIsPrivate(t *testing.T) {
	const info = "/api/models/me/ring"
	for _, tt := range []struct {
		name   string
		path   string // the path whose response is replaced
		status int    // the status of that response
		want   string
	}{
		{"a public repository", "", 0, "me/ring is public"},
		{"a token that may not create it", "/api/repos/create", http.StatusForbidden, "me/ring is public"},
		{"a hub that is busy", info, http.StatusServiceUnavailable, "cannot find out who can see me/ring"},
		{"a hub that does not say", info, http.StatusOK, "cannot find out who can see me/ring"},
	} {
		s := startWithAccount(t)
		s.Add(ring.ID, nil)
		s.Answer(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == tt.path {
				w.WriteHeader(tt.status)
				fmt.Fprint(w, "{}")
			}
		})

		dir := dirWith(t, model())
		_, err := push(t, dir)
		if asked := s.Requests(); err == nil || !strings.Contains(err.Error(), tt.want) || asked[len(asked)-1] != "GET "+info {
			t.Errorf("%s: %v, after the requests %q; want %q", tt.name, err, asked, tt.want)
		}

		if _, err := hub.New(io.Discard).Push(t.Context(), ring, dir, nil, false, "ring"); err != nil {
			t.Errorf("%s, in public: %v", tt.name, err)
		}
	}
}

func TestPushEscapesTheRevision(t *testing.T) {
	var escaped atomic.Int32
	startWithAccount(t).Answer(func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.EscapedPath(), "/refs%2Fpr%2F1") {
			escaped.Add(1)
		}
	})

	repo := ring
	repo.Revision = "refs/pr/1"
	_, err := hub.New(io.Discard).Push(t.Context(), repo, dirWith(t, named("words.json")), nil, true, "ring")
	if err != nil || escaped.Load() != 2 {
		t.Errorf("%d requests have the escaped revision, error %v; want the preupload and the commit", escaped.Load(), err)
	}
}
