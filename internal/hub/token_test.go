package hub_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"carillon/internal/hub/hubtest"
	"carillon/objstore"
)

// otherServer starts a server on the hub's host and another port. It must be asked, and must
// never get the token.
func otherServer(t *testing.T, answer http.HandlerFunc) (address string) {
	t.Helper()
	t.Setenv("HF_TOKEN", hubtest.Token)

	var asked atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(true)
		if strings.Contains(fmt.Sprint(r.Header), hubtest.Token) {
			t.Errorf("another server gets the token with %s %s", r.Method, r.URL)
		}
		answer(w, r)
	}))

	t.Cleanup(func() {
		server.Close()
		if !asked.Load() {
			t.Error("the other server was not asked")
		}
	})
	return server.URL
}

func TestTheNextPageOnAnotherServerGetsNoToken(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", map[string][]byte{"config.json": []byte("{}")})
	other := otherServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })
	s.Answer(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Link", "<"+other+`>; rel="next"`) })
	locate(t, "me/bell")
}

func TestARedirectToAnotherServerGetsNoToken(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bell", model())
	s.Gated["me/bell"] = true

	other := otherServer(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/revision/") {
			fmt.Fprintf(w, `{"sha": %q}`, s.Commit("me/bell"))
		}
		_, _ = w.Write(model()[path.Base(r.URL.Path)])
	})
	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/tree/") {
			http.Redirect(w, r, other+r.URL.Path, http.StatusFound)
		}
	})

	locate(t, "me/bell")
}

// The hub may name credentials for the address that verifies a file. They go there in place of the token.
func TestLFSOnAnotherServerGetsNoToken(t *testing.T) {
	s := hubtest.Start(t)
	other := otherServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/verify" && r.Header.Get("Authorization") != "Basic once" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	s.Answer(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			fmt.Fprintf(w,
				`{"objects": [{"oid": %q, "actions": {"upload": {"href": %q}, "verify": {"href": %q, "header": {"Authorization": `+
					`"Basic once"}}}}]}`,
				objstore.SHA256(model()["model.safetensors"]), other+"/upload", other+"/verify")
		}
	})

	if _, err := push(t, dirWith(t, model())); err != nil {
		t.Error(err)
	}
}
