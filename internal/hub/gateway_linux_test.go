package hub_test

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
)

// serveWithOwnCA serves a hub with me/bell over HTTPS, and returns the file with its CA.
func serveWithOwnCA(t *testing.T, s *hubtest.Server) string {
	s.Add("me/bell", map[string][]byte{"config.json": []byte("{}")})
	server := httptest.NewTLSServer(s.Config.Handler)
	t.Cleanup(server.Close)
	t.Setenv("HF_ENDPOINT", server.URL)

	path := filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o644))
	return path
}

func TestACompanysCA(t *testing.T) {
	// A process reads its CAs only once, so the test runs again in a new one.
	const childEnv = "CARILLON_TEST_WITH_CA"
	if os.Getenv(childEnv) != "" {
		locate(t, "me/bell")
		return
	}

	ca := serveWithOwnCA(t, hubtest.Start(t))
	wantError(t, "me/bell", "set SSL_CERT_FILE")

	child := testtool.Command(t, os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childEnv+"=1", "SSL_CERT_FILE="+ca)
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPythonTakesTheCAFromTheSameVariable(t *testing.T) {
	t.Setenv("SSL_CERT_FILE", serveWithOwnCA(t, startWithPython(t)))
	if strings.HasPrefix(python(t, "print(h.__version__)"), "0.") {
		t.Skip("before version 1, huggingface_hub reads REQUESTS_CA_BUNDLE")
	}

	python(t, "h.hf_hub_download('me/bell', 'config.json')")
}
