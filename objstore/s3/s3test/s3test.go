// Package s3test runs an S3 server for tests: versitygw, on a free port of this machine, with
// its objects in a temporary directory.
package s3test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
)

// AccessKey and SecretKey are the server's credentials.
const (
	AccessKey = "carillon"
	SecretKey = "a-secret-of-the-tests"
)

// Server is a running server with one bucket.
type Server struct {
	Endpoint string // http://127.0.0.1:PORT or https://
	Bucket   string
	CA       string // path of the server's certificate; empty without TLS
	Dir      string // directory with the buckets; empty if the tests use an external server

	namespace string // random key prefix that isolates tests which share a bucket
}

// EndpointEnv is an environment variable that may hold the URL of a running S3 server. Tests without TLS then use
// that server. It must accept AccessKey and SecretKey, and have a bucket named "bucket".
// `make e2e SUITE=infrastructure` uses this to test MinIO and SeaweedFS.
const EndpointEnv = "CARILLON_TEST_S3"

// Address returns the address of a prefix in the server's bucket.
func (s *Server) Address(prefix string) string {
	return "s3://" + s.Bucket + "/" + s.namespace + prefix + "?endpoint=" + s.Endpoint
}

// Objects returns the local directory with the objects under a prefix.
func (s *Server) Objects(prefix string) string { return filepath.Join(s.Dir, s.Bucket, prefix) }

// Env returns the environment variables of a client of the server.
func (s *Server) Env() []string {
	env := []string{
		"AWS_ACCESS_KEY_ID=" + AccessKey,
		"AWS_SECRET_ACCESS_KEY=" + SecretKey,
		"AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true",
	}
	if s.CA != "" {
		env = append(env, "AWS_CA_BUNDLE="+s.CA)
	}
	return env
}

// Start starts a server that stops when the test ends, with TLS if secure is set. It also sets the environment
// variables of Server.Env for the duration of the test.
func Start(t testing.TB, secure bool) *Server {
	t.Helper()
	s := &Server{Bucket: "bucket"}
	if endpoint := os.Getenv(EndpointEnv); endpoint != "" && !secure {
		s.Endpoint = endpoint
		s.namespace = rand.Text() + "/"
	} else {
		s.Dir = t.TempDir()
		if err := os.Mkdir(filepath.Join(s.Dir, s.Bucket), 0o755); err != nil {
			t.Fatal(err)
		}
		s.run(t, testtool.Build(t, "github.com/versity/versitygw", "cmd/versitygw"), secure)
	}

	for _, kv := range s.Env() {
		key, value, _ := strings.Cut(kv, "=")
		t.Setenv(key, value)
	}
	return s
}

// run starts the process and waits until it accepts connections.
func (s *Server) run(t testing.TB, program string, secure bool) {
	address := testtool.FreePorts(t, 1)[0]
	args := []string{"--access", AccessKey, "--secret", SecretKey, "--port", address, "--quiet", "--health", "/health"}
	s.Endpoint = "http://" + address
	if secure {
		var key string
		s.CA, key = certificate(t)
		s.Endpoint = "https://" + address
		args = append(args, "--cert", s.CA, "--key", key)
	}

	log, err := os.Create(filepath.Join(t.TempDir(), "versitygw.log"))
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(program, append(args, "posix", s.Dir)...)
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = testtool.Receive(t, ended)
		log.Close()
	})

	s.await(t, address, ended, log.Name())
}

// await waits until the server accepts connections.
func (s *Server) await(t testing.TB, address string, ended chan error, log string) {
	testtool.Until(t, "versitygw accepts connections", func() bool {
		select {
		case err := <-ended:
			ended <- err // Put the error back, because the cleanup waits for it too.
			text, _ := os.ReadFile(log)
			t.Fatalf("versitygw ended: %v\n%s", err, text)
		default:
		}

		c, err := net.DialTimeout("tcp", address, time.Second)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// certificate returns the files of a self-signed certificate for 127.0.0.1 and of its key.
func certificate(t testing.TB) (cert, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	template := x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "carillon tests"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}

	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	cert = filepath.Join(dir, "cert.pem")
	key = filepath.Join(dir, "key.pem")
	write := func(path, kind string, b []byte) {
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write(cert, "CERTIFICATE", der)
	write(key, "PRIVATE KEY", secret)
	return cert, key
}
