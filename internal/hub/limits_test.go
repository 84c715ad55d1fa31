package hub_test

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
	carillonmodel "carillon/model"
)

// sharded returns a model whose weights have an index. It includes unused files, and used lists all others.
func sharded() (files map[string][]byte, used []string) {
	used = append(slices.Clone(carillonmodel.TokenizerFiles), "config.json", "first.safetensors", "model.safetensors.index.json",
		"second.safetensors")

	files = map[string][]byte{}
	unused := []string{"notes.txt", "train.json", "other.model", "model.safetensors", "model.fp16.safetensors"}
	for _, name := range slices.Concat(unused, used) {
		files[name] = []byte(name)
	}
	files["model.safetensors.index.json"] = []byte(`{"weight_map": {"a": "first.safetensors", "b": "second.safetensors"}}`)

	slices.Sort(used)
	return files, used
}

// fetched counts the requests for files since the last call.
func fetched(s *hubtest.Server) int {
	return len(slices.DeleteFunc(s.Requests(), func(r string) bool { return !strings.Contains(r, "/resolve/") }))
}

func TestOnlyFilesThatAreReadAreFetched(t *testing.T) {
	s := hubtest.Start(t)
	files, used := sharded()
	s.Add("me/bell", files)

	got := testtool.NamesIn(t, locate(t, "me/bell"))
	if n := fetched(s); !slices.Equal(got, used) || n != len(used) {
		t.Errorf("%d requests for %q; want %q", n, got, used)
	}
}

// announce makes the hub list files of these sizes.
func announce(s *hubtest.Server, sizes map[string]int64) {
	var list []string
	for name, size := range sizes {
		list = append(list, fmt.Sprintf(`{"type": "file", "path": %q, "size": %d, "oid": "%040d"}`, name, size, len(list)))
	}

	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/tree/") {
			fmt.Fprintf(w, "[%s]", strings.Join(list, ","))
		}
	})
}

func TestHugeFilesAreRefusedBeforeTheFirstByte(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	s.Add("datasets/me/bell", model())

	for _, tt := range []struct {
		kind  hub.Kind
		sizes map[string]int64
		want  string
	}{
		{hub.Model, map[string]int64{"config.json": 65 << 20}, "config.json has 65 MiB; the limit for such a file is 64 MiB"},
		{hub.Model, map[string]int64{"model.safetensors.index.json": 65 << 20}, "index.json has 65 MiB"},
		{hub.Model, map[string]int64{"config.json": 2, "tokenizer.json": 129 << 20}, "tokenizer.json has 129 MiB"},
		{hub.Model, map[string]int64{"config.json": 2, "model.safetensors": 1 << 60}, "not enough disk space"},
		{hub.Dataset, map[string]int64{"README.md": 65 << 20}, "README.md has 65 MiB"},
		{hub.Dataset, map[string]int64{"a.csv": math.MaxInt64, "b.csv": math.MaxInt64, "c.csv": 3}, "not enough disk space"},
	} {
		announce(s, tt.sizes)
		repo, _ := hub.ParseName(tt.kind, "me/bell")
		t.Setenv("HF_HOME", t.TempDir()) // a cache would remember the commit's first listing
		snapshot, err := hub.New(io.Discard).Resolve(t.Context(), repo)
		check(t, err)

		err = snapshot.Fetch(t.Context(), func(string) bool { return true })
		if n := fetched(s); err == nil || !strings.Contains(err.Error(), tt.want) || n > 0 {
			t.Errorf("%v: %v after %d requests for files; want %q after none", tt.sizes, err, n, tt.want)
		}
	}
}

func TestAListOfFilesWithoutEndIsRefused(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/tree/") {
			w.Header().Set("Link", "<"+s.URL+r.URL.Path+`>; rel="next"`)
			fmt.Fprint(w, "[]")
		}
	})

	wantError(t, "me/bell", "the list of files does not end")
}
