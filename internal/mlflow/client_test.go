package mlflow_test

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/mlflow"
	"carillon/internal/mlflow/mlflowtest"
)

// getRun sends one request. The variables are NAME=value, separated by spaces, without the prefix MLFLOW_.
func getRun(t *testing.T, uri, variables string) (mlflow.Run, error) {
	mlflowtest.UseOnly(t, uri)
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv("MLFLOW_"+name, value)
	}

	config, err := mlflow.FromEnvironment()
	if err != nil {
		return mlflow.Run{}, err
	}
	defer config.Client.Close()

	return config.Client.GetRun(t.Context(), "1")
}

func TestVariablesReachTheServer(t *testing.T) {
	echo := http.NewServeMux()
	echo.HandleFunc("/prefix/api/2.0/mlflow/runs/get", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"run": {"info": {"run_id": %q}}}`, r.Header.Get("Authorization")+r.Header.Get("X-MLFLOW-WORKSPACE"))
	})
	server := httptest.NewTLSServer(echo)
	defer server.Close()

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(bundle, certificate, 0o644); err != nil {
		t.Fatal(err)
	}
	trusted := "TRACKING_SERVER_CERT_PATH=" + bundle

	for variables, want := range map[string]string{
		trusted + " TRACKING_TOKEN=t":                                         "Bearer t",
		trusted + " TRACKING_TOKEN=t TRACKING_USERNAME=a TRACKING_PASSWORD=b": "Basic YTpi",
		"TRACKING_INSECURE_TLS=true WORKSPACE=team":                           "team",
	} {
		if run, err := getRun(t, server.URL+"/prefix/", variables); run.Info.ID != want {
			t.Errorf("%s: the server got %q (%v), want %q", variables, run.Info.ID, err, want)
		}
	}

	_, err := getRun(t, server.URL+"/prefix", "")
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("an unknown certificate gives %v, want a failed verification", err)
	}
}

func TestErrorsNameTheFixAndNoPassword(t *testing.T) {
	routes := http.NewServeMux()
	routes.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	routes.HandleFunc("/login/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") })
	routes.Handle("/moved/", http.RedirectHandler("/login/", http.StatusFound))
	server := httptest.NewServer(routes)
	defer server.Close()

	uri := strings.Replace(server.URL, "//", "//me:secret@", 1)

	for _, test := range []struct{ uri, variables, want string }{
		{uri: "", want: "MLFLOW_TRACKING_URI is not set"},
		{uri: "postgresql://me:secret@db/mlflow", want: "the address of an MLflow server"},
		{uri: "localhost:5000", want: "such as http://localhost:5000"},
		{uri: uri, want: "check MLFLOW_TRACKING_TOKEN"},
		{uri: uri + "/login", want: "not that of MLflow"},
		{uri: uri + "/moved", want: "302 Found"},
		{uri: uri, variables: "TAGS=team", want: "expected a JSON object"},
		{uri: uri, variables: "TRACKING_AWS_SIGV4=true", want: "not supported"},
		{uri: uri, variables: "TRACKING_SERVER_CERT_PATH=client.go", want: "expected a PEM file"},
		{uri: uri, variables: "TRACKING_CLIENT_CERT_PATH=client.go", want: "a certificate and its key"},
	} {
		_, err := getRun(t, test.uri, test.variables)
		if text := fmt.Sprint(err); !strings.Contains(text, test.want) || strings.Contains(text, "secret") {
			t.Errorf("%s %s: %v, want %q", test.uri, test.variables, err, test.want)
		}
	}
}
