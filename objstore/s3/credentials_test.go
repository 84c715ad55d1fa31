package s3

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"carillon/objstore"
	"carillon/objstore/s3/s3test"
)

// clearCredentials removes all credentials of the test's process.
func clearCredentials(t *testing.T) (home string) {
	home = t.TempDir()
	t.Setenv("HOME", home)
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE",
		"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_ACCESS_KEY",
		"AWS_SECRET_KEY",
		"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_CA_BUNDLE",
	} {
		t.Setenv(name, "")
		os.Unsetenv(name)
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	return home
}

// mustPut checks that the store accepts an object.
func mustPut(t *testing.T, s *Store) {
	t.Helper()
	if err := s.PutIfAbsent(t.Context(), "x", strings.NewReader("x"), 1); err != nil {
		t.Error(err)
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// roleCredentials is the response of a metadata service.
func roleCredentials() map[string]any {
	return map[string]any{
		"Code": "Success", "AccessKeyId": s3test.AccessKey, "SecretAccessKey": s3test.SecretKey, "Expiration": time.Now().Add(time.Hour),
	}
}

func TestAllSourcesOfCredentials(t *testing.T) {
	server := s3test.Start(t, false)
	pair := fmt.Sprintf("aws_access_key_id = %s\naws_secret_access_key = %s\n", s3test.AccessKey, s3test.SecretKey)

	for name, setUp := range map[string]func(t *testing.T, home string){
		"environment": func(t *testing.T, _ string) {
			t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
			t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
		},
		"credentials file": func(t *testing.T, home string) {
			writeFile(t, filepath.Join(home, ".aws", "credentials"), "[default]\n"+pair)
		},
		"profile": func(t *testing.T, home string) {
			t.Setenv("AWS_PROFILE", "team")
			writeFile(t, filepath.Join(home, ".aws", "config"), "[profile team]\nregion = us-east-1\n"+pair)
		},
		"process": func(t *testing.T, home string) {
			b, err := json.Marshal(map[string]any{"Version": 1, "AccessKeyId": s3test.AccessKey, "SecretAccessKey": s3test.SecretKey})
			if err != nil {
				t.Fatal(err)
			}
			writeFile(t, filepath.Join(home, "answer"), string(b))
			writeFile(t, filepath.Join(home, ".aws", "config"), "[default]\ncredential_process = cat "+filepath.Join(home, "answer")+"\n")
		},
		"container": func(t *testing.T, _ string) {
			role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_ = json.NewEncoder(w).Encode(roleCredentials())
			}))
			t.Cleanup(role.Close)
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL+"/role")
		},
		"machine's role": func(t *testing.T, _ string) {
			role := httptest.NewServer(http.HandlerFunc(metadata))
			t.Cleanup(role.Close)
			t.Setenv("AWS_EC2_METADATA_DISABLED", "")
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", role.URL)
		},
		"web identity": func(t *testing.T, home string) {
			sts := httptest.NewServer(http.HandlerFunc(assumeRole))
			t.Cleanup(sts.Close)
			writeFile(t, filepath.Join(home, "token"), "a-token")
			t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(home, "token"))
			t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/trainer")
			t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
		},
	} {
		t.Run(name, func(t *testing.T) {
			setUp(t, clearCredentials(t))
			mustPut(t, open(t, server))
		})
	}
}

// metadata is a mock of the EC2 instance metadata service, version 2.
func metadata(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token":
		fmt.Fprint(w, "session")
	case r.Header.Get("X-aws-ec2-metadata-token") != "session":
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path == "/latest/meta-data/iam/security-credentials/":
		fmt.Fprint(w, "trainer")
	default:
		_ = json.NewEncoder(w).Encode(roleCredentials())
	}
}

// assumeRole answers AssumeRoleWithWebIdentity.
func assumeRole(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("WebIdentityToken") != "a-token" {
		w.WriteHeader(http.StatusForbidden)
		return
	}

	type creds struct {
		AccessKeyId, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	type response struct {
		XMLName xml.Name `xml:"https://sts.amazonaws.com/doc/2011-06-15/ AssumeRoleWithWebIdentityResponse"`
		Creds   creds    `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}

	_ = xml.NewEncoder(w).Encode(response{Creds: creds{
		AccessKeyId:     s3test.AccessKey,
		SecretAccessKey: s3test.SecretKey,
		Expiration:      time.Now().Add(time.Hour),
	}})
}

// A role's credentials expire during a put, which sends a HEAD and a PUT. The retry has to
// use new ones.
func TestExpiredCredentialsAreRenewed(t *testing.T) {
	server := s3test.Start(t, false)
	for _, method := range []string{http.MethodPut, http.MethodHead} { // the response to a HEAD has no message
		t.Run(method, func(t *testing.T) { testRenewal(t, server, method) })
	}
}

func testRenewal(t *testing.T, server *s3test.Server, method string) {
	clearCredentials(t)

	var requests atomic.Int32
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_ = json.NewEncoder(w).Encode(roleCredentials())
	}))
	t.Cleanup(role.Close)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL+"/role")

	raw, n := faulty(t, server)
	n.expect(method, answers(http.StatusBadRequest, "ExpiredToken"))
	s := objstore.Retry(raw, 10*time.Second)
	if err := s.PutIfAbsent(t.Context(), "chunk", strings.NewReader(strings.Repeat("x", 1<<20)), 1<<20); err != nil {
		t.Fatal(err)
	}
	if requests.Load() != 2 {
		t.Errorf("%d requests for the role's credentials, want 2", requests.Load())
	}
}

// An agent rewrites the credentials file, and the old key is deleted.
func TestARotatedKeyIsRead(t *testing.T) {
	server := s3test.Start(t, false)
	file := filepath.Join(clearCredentials(t), ".aws", "credentials")
	writeKey := func(key string) {
		writeFile(t, file, fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", key, s3test.SecretKey))
	}

	writeKey("deleted")
	s := open(t, server)
	if err := s.Remove(t.Context(), "x"); err == nil {
		t.Fatal("the store accepts an unknown key")
	}

	// The request that meets the rotation is worth a retry.
	writeKey(s3test.AccessKey)
	if err := s.Remove(t.Context(), "x"); !errors.Is(err, objstore.ErrTemporary) {
		t.Errorf("got %v; want a temporary error", err)
	}
	mustPut(t, s)
}

// launch passes the user's credentials on to hosts that may have a role of their own.
func TestAnExpiredSessionTokenDoesNotHideTheRole(t *testing.T) {
	server := s3test.Start(t, false)

	for _, tt := range []struct {
		token    string
		status   int
		code     string
		usesRole bool
	}{
		{"session", http.StatusBadRequest, "ExpiredToken", true},
		{"accepted", http.StatusForbidden, "InvalidAccessKeyId", true},
		{"mistyped", http.StatusForbidden, "InvalidAccessKeyId", false},
		{"session", http.StatusForbidden, "AccessDenied", false},
		{"session", http.StatusBadRequest, "BadDigest", false},
		{"", http.StatusForbidden, "InvalidAccessKeyId", false},
	} {
		t.Run(tt.token+" "+tt.code, func(t *testing.T) {
			clearCredentials(t)
			role := httptest.NewServer(http.HandlerFunc(metadata))
			t.Cleanup(role.Close)
			t.Setenv("AWS_EC2_METADATA_DISABLED", "")
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", role.URL)
			t.Setenv("AWS_REGION", "us-east-1")
			t.Setenv("AWS_ACCESS_KEY_ID", "unknown")
			t.Setenv("AWS_SECRET_ACCESS_KEY", "unknown")
			t.Setenv("AWS_SESSION_TOKEN", tt.token)

			s, n := faulty(t, server)
			s.sources.hasWorked.Store(tt.token == "accepted")
			n.expect(http.MethodDelete, answers(tt.status, tt.code))
			if err := s.Remove(t.Context(), "x"); err == nil {
				t.Fatal("the first request was not refused")
			}

			// A concurrent request with the same token is refused later.
			n.expect(http.MethodDelete, answers(tt.status, tt.code))
			_ = s.Remove(t.Context(), "x")

			// The real server knows only the role's key.
			if err := s.Remove(t.Context(), "x"); (err == nil) != tt.usesRole {
				t.Errorf("the second request: %v; want the role to be used: %v", err, tt.usesRole)
			}
		})
	}
}

func TestForwardedCredentialsCanBeRenewed(t *testing.T) {
	server := s3test.Start(t, false)
	path := filepath.Join(t.TempDir(), "credentials")
	forward := func() {
		file, _ := Forward()
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv(ForwardedEnv, path)
	t.Setenv("AWS_ACCESS_KEY_ID", "expired")
	t.Setenv("AWS_SESSION_TOKEN", "session")
	forward()

	s, _ := faulty(t, server)
	if err := s.Remove(t.Context(), "x"); err == nil {
		t.Fatal("the expired credentials were not refused")
	}

	t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
	forward()
	clearCredentials(t)
	if err := objstore.Retry(s, time.Minute).Remove(t.Context(), "x"); err != nil {
		t.Errorf("with the new credentials: %v", err)
	}
}

// The service for a role's credentials fails: the old ones are used while they are valid, and
// after that the error is temporary.
func TestAFailingRoleServiceIsATemporaryError(t *testing.T) {
	server := s3test.Start(t, false)
	clearCredentials(t)

	var failing atomic.Bool
	ends := time.Now().Add(time.Hour)
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if failing.Load() {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		c := roleCredentials()
		c["Expiration"] = ends
		_ = json.NewEncoder(w).Encode(c)
	}))
	t.Cleanup(role.Close)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL+"/role")

	s := open(t, server)
	mustPut(t, s)

	failing.Store(true)
	s.credentials.Expire()
	if err := s.Remove(t.Context(), "x"); err != nil {
		t.Errorf("credentials that are valid for another hour are not used: %v", err)
	}

	// Fetch credentials that have already expired.
	ends = time.Now().Add(-time.Minute)
	failing.Store(false)
	s.credentials.Expire()
	_ = s.Remove(t.Context(), "x")

	failing.Store(true)
	s.credentials.Expire()
	if err := s.Remove(t.Context(), "x"); !errors.Is(err, objstore.ErrTemporary) {
		t.Errorf("%v, want ErrTemporary", err)
	}
}

func TestTheProfileSetsTheEndpoint(t *testing.T) {
	server := s3test.Start(t, true)
	home := clearCredentials(t)
	writeFile(t, filepath.Join(home, ".aws", "config"),
		fmt.Sprintf("[default]\nendpoint_url = %s\nca_bundle = %s\naws_access_key_id = %s\naws_secret_access_key = %s\n",
			server.Endpoint, server.CA, s3test.AccessKey, s3test.SecretKey))

	a, err := ParseAddress("s3://" + server.Bucket + "/by/profile")
	if err != nil {
		t.Fatal(err)
	}
	s, err := Open(a)
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, s)
}

// Errors say what to do, and contain no secrets.
func TestErrorsSayWhatToDo(t *testing.T) {
	server := s3test.Start(t, true)
	plain := s3test.Start(t, false)

	for _, tt := range []struct {
		name, address, want string
		change              func(t *testing.T)
	}{
		{"no bucket", "s3://nobody?endpoint=" + plain.Endpoint, "there is no bucket nobody", nil},
		{
			"wrong secret", plain.Address("x"), "refuses these credentials: 403",
			func(t *testing.T) { t.Setenv("AWS_SECRET_ACCESS_KEY", "b-secret-of-the-tests") },
		},
		{
			"no credentials", plain.Address("x"), "no credentials found for the store: environment",
			func(t *testing.T) { clearCredentials(t) },
		},
		{"damaged file", plain.Address("x"), "the file cannot be parsed", func(t *testing.T) {
			writeFile(t, filepath.Join(clearCredentials(t), ".aws", "credentials"), "[default]\n"+s3test.SecretKey+"\n")
		}},
		{"unknown CA", server.Address("x"), "set AWS_CA_BUNDLE", func(t *testing.T) { t.Setenv("AWS_CA_BUNDLE", "") }},
		{"no TLS", strings.Replace(plain.Address("x"), "http:", "https:", 1), "set its endpoint to http://", nil},
		{"no server", "s3://bucket?endpoint=http://127.0.0.1:1", "connection refused", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if server.CA != "" {
				t.Setenv("AWS_CA_BUNDLE", server.CA)
			}
			if tt.change != nil {
				tt.change(t)
			}

			a, err := ParseAddress(tt.address)
			if err != nil {
				t.Fatal(err)
			}
			s, err := Open(a)
			if err != nil {
				t.Fatal(err)
			}

			err = s.PutIfAbsent(t.Context(), "x", strings.NewReader("x"), 1)
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v\nwant one line with %q", err, tt.want)
			}
			if temporary := errors.Is(err, objstore.ErrTemporary); temporary != (tt.name == "no server") {
				t.Errorf("temporary: %v: %v", temporary, err)
			}

			for _, secret := range []string{s3test.SecretKey, "b-secret-of-the-tests", "Signature="} {
				if err != nil && strings.Contains(err.Error(), secret) {
					t.Errorf("the error contains a secret: %v", err)
				}
			}
		})
	}
}

func TestABundleWithoutCertificatesIsAnError(t *testing.T) {
	clearCredentials(t)
	path := filepath.Join(t.TempDir(), "ca.pem")
	writeFile(t, path, "nothing")
	t.Setenv("AWS_CA_BUNDLE", path)

	_, err := Open(Address{Bucket: "b", Endpoint: "https://127.0.0.1"})
	if err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("%v, want an error that names %s", err, path)
	}
}

func TestARolesTokenFollowsNoRedirect(t *testing.T) {
	server := s3test.Start(t, false)
	clearCredentials(t)

	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another server is asked, with the token %q", r.Header.Get("Authorization"))
	}))
	t.Cleanup(other.Close)

	var gotToken atomic.Bool
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		gotToken.Store(r.Header.Get("Authorization") == "secret")
		http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
	}))
	t.Cleanup(role.Close)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL+"/role")
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", "secret")

	err := open(t, server).Remove(t.Context(), "x")
	if !errors.Is(err, errNoCredentials) || !strings.Contains(err.Error(), "307 Temporary Redirect") {
		t.Errorf("got %v, want errNoCredentials with the redirect as the reason", err)
	}
	if !gotToken.Load() {
		t.Error("the redirecting server never received the token")
	}
}
