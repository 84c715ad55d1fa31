package serve

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/serve/keys"
)

// readOnly lists the routes that the role look may use. A new route must need the role train, unless it is added here.
var readOnly = []string{
	"GET /v1/models", "GET /v1/models/{id...}", "POST /v1/chat/completions", "POST /v1/completions", "POST /v1/embeddings",
	"POST /v1/rerank",
	"POST /v1/predict", "POST /v1/responses", "GET /metrics",
	"GET /v1/files", "GET /v1/files/{id}", "GET /v1/fine_tuning/jobs", "GET /v1/fine_tuning/jobs/{id}",
	"GET /v1/fine_tuning/jobs/{id}/events", "GET /v1/fine_tuning/jobs/{id}/checkpoints",
	"GET /{$}", "GET /page.js", "GET /runs/{id}", "GET /machines", "GET /try", "POST /try",
}

func (s *testServer) routesWithKeys() []route {
	return slices.DeleteFunc(s.routes(), func(rt route) bool { return rt.pattern == "GET /health" })
}

func pathOf(pattern string) string {
	return regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.Replace(pattern, "{$}", "", 1), "x")
}

// gate returns the status of a response that denies access, or 0 for any other response.
func gate(r response) int {
	if r.status == http.StatusUnauthorized || r.status == http.StatusForbidden {
		return r.status
	}
	return 0
}

func TestEveryRouteWithEveryRole(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	revoked := must(s.access.keys.Create("old", keys.Train))
	must(0, s.access.keys.Revoke("old"))

	// Revoking the last key does not open the server again.
	s.refuses(s.do("GET /v1/models", ""), 401, "missing")

	for _, tt := range []struct {
		key              string
		toLook, toChange int
	}{
		{"", 401, 401},
		{"ck-guess", 401, 401},
		{revoked, 401, 401},
		{must(s.access.keys.List())[0].SHA256, 401, 401},
		{must(s.access.keys.Create("a", keys.Look)), 0, 403},
		{must(s.access.keys.Create("b", keys.Train)), 0, 0},
	} {
		for _, rt := range s.routesWithKeys() {
			want := tt.toChange
			if slices.Contains(readOnly, rt.pattern) {
				want = tt.toLook
			}

			s.key = tt.key
			fromBrowser := s.request(pathOf(rt.pattern), "")
			fromBrowser.SetBasicAuth("me", tt.key)

			a := s.do(pathOf(rt.pattern), "")
			b := s.send(fromBrowser)
			if gate(a) != want || gate(b) != want || a.status >= 500 {
				t.Errorf("%s with key %q: %d and %d, want to be kept out with %d", rt.pattern, tt.key, a.status, b.status, want)
			}
		}
	}

	if stored := must(os.ReadFile(filepath.Join(s.config.Dir, "keys.json"))); strings.Contains(string(stored), s.key[3:]) {
		t.Errorf("the file has a key: %s", stored)
	}
}

func TestAWebPageCannotDriveTheServer(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	for _, rt := range s.routesWithKeys() {
		if own := gate(s.do(pathOf(rt.pattern), "")); own != 0 {
			t.Errorf("%s: the server's own user gets %d", rt.pattern, own)
		}

		rebound := s.request(pathOf(rt.pattern), "")
		rebound.Host = "evil.example:8000"
		if gate(s.send(rebound)) != 403 {
			t.Errorf("%s: a page can use it through DNS rebinding", rt.pattern)
		}

		foreign := s.request(pathOf(rt.pattern), "")
		foreign.Header.Set("Origin", "http://localhost:3000")
		if foreign.Method != "GET" && gate(s.send(foreign)) != 403 {
			t.Errorf("%s: a page of another origin can use it", rt.pattern)
		}
	}
}

func TestOtherAddressesNeedTLSAndAKey(t *testing.T) {
	t.Parallel()
	withCertificate := httptest.NewTLSServer(nil)
	defer withCertificate.Close()

	c := Config{Listen: ":0", Dir: t.TempDir(), Models: []carillon.NamedModel{newBase(t)}}
	_, withoutTLS := Listen(t.Context(), env, c)
	c.Certificate = &withCertificate.TLS.Certificates[0]
	if _, withoutKey := Listen(t.Context(), env, c); !errors.Is(withoutTLS, ErrNeedsTLS) || !errors.Is(withoutKey, ErrNeedsKey) {
		t.Fatalf("%v; %v", withoutTLS, withoutKey)
	}

	key := must(keys.File{Dir: c.Dir}.Create("a", keys.Look))
	s := startWith(t, c)
	s.client = withCertificate.Client()
	s.key = key
	s.url = fmt.Sprint("https://127.0.0.1:", s.listener.Addr().(*net.TCPAddr).Port)
	s.ok("GET /v1/models", "")

	must(0, os.Remove(filepath.Join(c.Dir, "keys.json")))
	s.refuses(s.do("GET /v1/models", ""), 401, "unknown")

	if _, err := Listen(t.Context(), env, Config{Listen: "127.0.0.1:0", Dir: c.Dir}); err == nil ||
		!strings.Contains(err.Error(), "another server") {
		t.Errorf("a second server in the directory: %v", err)
	}
}

func TestOnlyItsKeyOrAnAdminChangesAJob(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	s.key = must(s.access.keys.Create("ann", keys.Train))
	path := s.create("tiny", answers, `"carillon": {"max_steps": 1000000}`)
	s.ok("POST "+path+"/pause", "")

	s.key = must(s.access.keys.Create("bob", keys.Train))
	for _, route := range []string{"POST " + path + "/resume", "POST " + path + "/cancel", "DELETE " + path} {
		s.refuses(s.do(route, ""), 403, "belongs to")
	}

	s.key = must(s.access.keys.Create("ops", keys.Admin))
	s.ok("DELETE "+path, "")
}
