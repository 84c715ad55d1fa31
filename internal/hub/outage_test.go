package hub_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError checks that Locate fails with an error that contains want.
func wantError(t *testing.T, name, want string) {
	t.Helper()
	if _, err := hub.New(io.Discard).Locate(t.Context(), name); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: error %v; want %q", name, err, want)
	}
}

func wantNoRequests(t *testing.T, s *hubtest.Server) {
	t.Helper()
	if requests := s.Requests(); len(requests) > 0 {
		t.Errorf("got the requests %q; want none", requests)
	}
}

// status answers with a code, and permits a retry at once.
func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "0")
		http.Error(w, "<html>\nblocked\n</html>", code)
	}
}

// duringOutages runs a subtest for each way in which the hub can be out of reach.
func duringOutages(t *testing.T, s *hubtest.Server, test func(*testing.T)) {
	for _, variable := range []string{"HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, "yes")
			s.Requests()
			test(t)
			wantNoRequests(t, s)
		})
	}

	for _, code := range []int{401, 403, 429, 503} {
		s.Answer(status(code))
		t.Run(strconv.Itoa(code), test)
	}

	t.Setenv("HF_HUB_ETAG_TIMEOUT", "1")
	s.Answer(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	t.Run("silent", test)
}

func TestTheCacheIsUsedDuringOutages(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	want := locate(t, "me/bell")

	duringOutages(t, s, func(t *testing.T) {
		var said strings.Builder
		got, err := hub.New(&said).Locate(t.Context(), "me/bell")
		check(t, err)

		isOneLine := strings.Count(said.String(), "\n") == 1
		if got != want || !isOneLine || !strings.Contains(said.String(), "using the cached me/bell") {
			t.Errorf("got %s and %q; want %s and one note", got, &said, want)
		}
	})
}

func TestAPinnedModelNeedsNoRequest(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	dir := locate(t, "me/bell")

	s.Requests()
	locate(t, hub.Portable(dir))
	wantNoRequests(t, s)
}

func TestAnIncompleteModelIsRefusedOrCompleted(t *testing.T) {
	s := hubtest.Start(t)
	files, _ := sharded()
	s.Add("me/bell", files)
	dir := locate(t, "me/bell")
	shard := filepath.Join(dir, "second.safetensors")

	check(t, os.Remove(shard))
	locate(t, hub.Portable(dir))
	check(t, os.Remove(shard))

	t.Setenv("HF_HUB_OFFLINE", "1")
	wantError(t, "me/bell", "the cache lacks second.safetensors")

	check(t, os.RemoveAll(filepath.Join(dir, "../../trees")))
	wantError(t, "me/bell", "the cache lacks second.safetensors")
}

func TestAFailedUpdateLeavesTheOlderSnapshot(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	older := locate(t, "me/bell")

	s.Add("me/bell", map[string][]byte{"model.safetensors": []byte("newer")})
	s.AnswerFiles(status(http.StatusServiceUnavailable))
	wantError(t, "me/bell", "503")

	s.Close()
	if got := locate(t, "me/bell"); got != older {
		t.Errorf("got %s; want %s", got, older)
	}
}

func TestRateLimitsAreWaitedFor(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", map[string][]byte{"config.json": []byte("{}")})

	var seen sync.Map
	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if _, again := seen.LoadOrStore(r.URL.Path, true); !again {
			w.Header().Set("RateLimit", `"api";r=0;t=0`)
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})

	var said strings.Builder
	_, err := hub.New(&said).Locate(t.Context(), "me/bell")
	check(t, err)
	if strings.Count(said.String(), "trying again in 0s") != 3 {
		t.Errorf("want a retry for the revision, the listing and the file:\n%s", &said)
	}
}

func TestNetworkErrorsNameTheRemedy(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())

	s.Answer(status(http.StatusForbidden))
	wantError(t, "me/bell", "HTTPS_PROXY")

	s.Answer(status(http.StatusOK)) // a gateway's login page
	wantError(t, "me/bell", "HTTPS_PROXY")

	s.Answer(status(http.StatusTooManyRequests))
	wantError(t, "me/bell", "set HF_TOKEN for a higher limit")

	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/tree/") {
			fmt.Fprint(w, `[{"type": "file", "path": "model.safetensors", "lfs": {"oid": "********"}}]`)
		}
	})
	wantError(t, "me/bell", "me/bell is gated")
}

func TestTheCacheVariables(t *testing.T) {
	hubtest.Start(t)
	t.Setenv("HOME", "/home/me")

	// Each variable overrides those before it.
	for _, tt := range []struct{ variable, value, want string }{
		{variable: "HF_HOME", value: "~/hf", want: "/home/me/hf/hub"},
		{variable: "HUGGINGFACE_HUB_CACHE", value: "/old", want: "/old"},
		{variable: "HF_HUB_CACHE", value: "/new", want: "/new"},
	} {
		t.Setenv(tt.variable, tt.value)
		if got := hub.New(io.Discard).Cache; got != tt.want {
			t.Errorf("%s: got %s; want %s", tt.variable, got, tt.want)
		}
	}
}
