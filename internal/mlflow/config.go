package mlflow

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
)

// Config says where runs are logged.
type Config struct {
	Client *Client

	ExperimentName string // takes precedence over ExperimentID
	ExperimentID   string
	RunID          string            // an existing run, or ""
	Tags           map[string]string // for every run
}

// FromEnvironment reads the same environment variables as MLflow's Python client, and also MLFLOW_TAGS, which Hugging
// Face transformers defines. It sends no request. An error names the variable that is invalid.
func FromEnvironment() (*Config, error) {
	client, err := newClient()
	if err != nil {
		return nil, err
	}

	config := &Config{
		Client:         client,
		ExperimentName: os.Getenv("MLFLOW_EXPERIMENT_NAME"),
		ExperimentID:   os.Getenv("MLFLOW_EXPERIMENT_ID"),
		RunID:          os.Getenv("MLFLOW_RUN_ID"),
	}

	if tags := os.Getenv("MLFLOW_TAGS"); tags != "" {
		if err := json.Unmarshal([]byte(tags), &config.Tags); err != nil {
			return nil, fmt.Errorf(`MLFLOW_TAGS is %q; expected a JSON object of strings, such as {"team": "search"}`, tags)
		}
	}
	return config, nil
}

func newClient() (*Client, error) {
	server, err := parseURI(os.Getenv("MLFLOW_TRACKING_URI"))
	if err != nil {
		return nil, err
	}

	if os.Getenv("MLFLOW_TRACKING_AUTH") != "" || isTrue("MLFLOW_TRACKING_AWS_SIGV4") {
		return nil, errors.New("MLFLOW_TRACKING_AUTH and MLFLOW_TRACKING_AWS_SIGV4 are not supported; use MLFLOW_TRACKING_TOKEN instead")
	}

	user := server.User
	server.User = nil // Remove the credentials, because the address appears in error messages.
	if name := os.Getenv("MLFLOW_TRACKING_USERNAME"); name != "" {
		user = url.UserPassword(name, os.Getenv("MLFLOW_TRACKING_PASSWORD"))
	}

	tlsConfig, err := newTLSConfig()
	if err != nil {
		return nil, err
	}

	return &Client{
		server:    server,
		user:      user,
		token:     os.Getenv("MLFLOW_TRACKING_TOKEN"),
		workspace: os.Getenv("MLFLOW_WORKSPACE"),
		http: &http.Client{
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig},
			// Do not follow redirects. One usually leads to a login page, and following it would turn a POST into a GET.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

// parseURI checks the address of a server. Its errors do not quote the URI, which may contain a database password.
func parseURI(uri string) (*url.URL, error) {
	const expected = "set it to the address of an MLflow server, such as http://localhost:5000"

	if uri == "" {
		return nil, errors.New("MLFLOW_TRACKING_URI is not set; " + expected)
	}

	server, err := url.Parse(uri)
	isHTTP := err == nil && server.Host != "" && (server.Scheme == "http" || server.Scheme == "https")
	if !isHTTP {
		return nil, errors.New("MLFLOW_TRACKING_URI is not an HTTP or HTTPS URL; " + expected)
	}
	if server.RawQuery != "" || server.Fragment != "" {
		return nil, errors.New("MLFLOW_TRACKING_URI has a query or a fragment; " + expected)
	}
	return server, nil
}

func newTLSConfig() (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: isTrue("MLFLOW_TRACKING_INSECURE_TLS")}

	if path := os.Getenv("MLFLOW_TRACKING_SERVER_CERT_PATH"); path != "" {
		bundle, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("MLFLOW_TRACKING_SERVER_CERT_PATH: %w", err)
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(bundle) {
			return nil, fmt.Errorf("MLFLOW_TRACKING_SERVER_CERT_PATH: %s has no certificate; expected a PEM file", path)
		}
	}

	if path := os.Getenv("MLFLOW_TRACKING_CLIENT_CERT_PATH"); path != "" {
		certificate, err := tls.LoadX509KeyPair(path, path)
		if err != nil {
			return nil, fmt.Errorf("MLFLOW_TRACKING_CLIENT_CERT_PATH: %w; expected a PEM file with a certificate and its key", err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}

	return config, nil
}

func isTrue(variable string) bool {
	value, _ := strconv.ParseBool(os.Getenv(variable))
	return value
}
