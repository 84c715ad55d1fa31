package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

var errNoCredentials = errors.New("no credentials found for the store")

// source is one of the places where credentials can be.
type source struct {
	name string
	credentials.Provider
}

// chain tries the sources in the same order as AWS's own tools, and uses the first credentials that it finds until
// they expire or the store refuses them. It replaces minio-go's chain, which does not report why each source has failed.
// It needs no mutex, because credentials.Credentials holds its own lock while it calls the chain.
type chain struct {
	sources []source
	current credentials.Provider
	last    credentials.Value // the most recently retrieved credentials

	// isSessionExpired says that the session token in the environment has expired. Nothing can renew that token, so the
	// other sources are tried first from then on.
	isSessionExpired atomic.Bool
}

var _ credentials.Provider = (*chain)(nil)

func newChain() *chain {
	c := &chain{sources: []source{
		{name: "environment (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY)", Provider: &credentials.EnvAWS{}},
		{name: "profile " + cmp.Or(os.Getenv("AWS_PROFILE"), "default") + " of ~/.aws", Provider: &credentials.FileAWSCredentials{}},
	}}

	if hasRole() {
		role := &credentials.IAM{Client: roleClient(), Endpoint: roleEndpoint()}
		c.sources = append(c.sources, source{name: "role of this machine, container or web identity", Provider: role})
	}
	return c
}

// hasRole reports whether to request the credentials of an IAM role. On a machine without a metadata service, that
// request may have to time out, so users can turn it off with AWS_EC2_METADATA_DISABLED.
func hasRole() bool {
	roleEnv := []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"}
	for _, name := range roleEnv {
		if os.Getenv(name) != "" {
			return true
		}
	}
	return !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true")
}

// roleClient returns the HTTP client that fetches a role's credentials. Its requests carry a secret token, so it
// follows no redirects, which could leak the token to another server.
func roleClient() *http.Client {
	dialer := &net.Dialer{Timeout: 2 * time.Second}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

	// A web identity is exchanged at a public service. The services for a machine's or a container's role answer only the
	// machine itself, so a proxy cannot reach them.
	transport := &http.Transport{DialContext: dialer.DialContext}
	if os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" {
		transport.Proxy = http.ProxyFromEnvironment
	}
	return &http.Client{Timeout: 10 * time.Second, CheckRedirect: stay, Transport: transport}
}

// roleEndpoint returns the URL of the service for a role's credentials; "" for AWS's own.
func roleEndpoint() string {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return os.Getenv("AWS_ENDPOINT_URL_STS")
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" || os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return ""
	}
	return os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
}

// Retrieve implements credentials.Provider.
func (c *chain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

// RetrieveWithCredContext implements credentials.Provider. A role's credentials are renewed
// long before they expire; if that fails, the old ones are used while they are valid.
func (c *chain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	sources := c.sources
	if c.isSessionExpired.Load() {
		sources = slices.Concat(sources[1:], sources[:1]) // The environment is the first source.
	}

	var reasons []string
	for _, s := range sources {
		v, err := s.RetrieveWithCredContext(cc)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			c.current = s.Provider
			c.last = v
			return v, nil
		}
		reasons = append(reasons, s.name+": "+s.reason(err))
	}

	switch {
	case c.current == nil:
		return credentials.Value{}, fmt.Errorf("%w: %s", errNoCredentials, strings.Join(reasons, "; "))
	case time.Now().Before(c.last.Expiration):
		return c.last, nil
	}
	return credentials.Value{}, fmt.Errorf("cannot renew the credentials for the store: %s", strings.Join(reasons, "; "))
}

// reason says why a source has no credentials. It hides parse errors, because they quote a line of the credentials
// file, which may contain a secret.
func (s source) reason(err error) string {
	_, isFile := s.Provider.(*credentials.FileAWSCredentials)
	switch {
	case err == nil:
		return "none"
	case !isFile, errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return err.Error()
	case strings.HasPrefix(err.Error(), "profile "), strings.HasPrefix(err.Error(), "section "):
		return err.Error()
	}
	return "the file cannot be parsed, or its credential_process failed"
}

// IsExpired implements credentials.Provider. Credentials without an expiry time (keys in the
// environment or in a file) are valid until a server refuses them.
func (c *chain) IsExpired() bool {
	switch {
	case c.current == nil:
		return true
	case c.last.Expiration.IsZero():
		return false
	}
	return c.current.IsExpired()
}

// reloadCredentials makes the next request read the credentials again, after the store has refused one. Stores differ in how they
// report a deleted key, so any refusal counts. But only an expired token changes the order of the sources, because a user may have
// chosen credentials for their narrow permissions.
func (s *Store) reloadCredentials(r minio.ErrorResponse) {
	if isExpiredToken(r) && os.Getenv(SessionTokenEnv) != "" {
		s.sources.isSessionExpired.Store(true)
	}
	s.credentials.Expire()
}

// isExpiredToken reports whether r is how AWS or MinIO answers a request with a session token that is no longer valid.
func isExpiredToken(r minio.ErrorResponse) bool {
	switch r.Code {
	case "ExpiredToken", "ExpiredTokenException", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired", minio.InvalidAccessKeyID:
		return true
	}
	return hasNoMessage(r)
}

// SessionTokenEnv is the environment variable that temporary credentials have besides their keys, as after an SSO login.
const SessionTokenEnv = "AWS_SESSION_TOKEN"
