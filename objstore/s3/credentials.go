package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

var errNoCredentials = errors.New("no credentials found for the store")

// source is one of the places where credentials can be.
type source struct {
	name    string
	isFixed bool // whether nothing on this machine renews the source's credentials
	credentials.Provider
}

// chain tries the sources in the same order as AWS's own tools, and uses the first credentials that it finds until
// they expire or the store refuses them. It replaces minio-go's chain, which does not report why each source has failed.
// It needs no mutex, because credentials.Credentials holds its own lock while it calls the chain.
type chain struct {
	sources []source
	current credentials.Provider
	last    credentials.Value // the most recently retrieved credentials

	// usesSession says that the current credentials have a session token that this machine cannot renew. skipsSession says
	// that the store has just refused that token, so the other sources are tried first.
	usesSession, skipsSession atomic.Bool

	// hasWorked says that the store has accepted a request from this process, or from the one that has forwarded its credentials.
	hasWorked atomic.Bool
	// changedAt is when the access key last changed, in Unix nanoseconds.
	changedAt atomic.Int64
}

var _ credentials.Provider = (*chain)(nil)

func newChain() *chain {
	c := &chain{}
	if path := os.Getenv(ForwardedEnv); path != "" {
		c.sources = append(c.sources, source{name: "credentials from carillon launch", isFixed: true, Provider: forwarded{path: path}})
		c.hasWorked.Store(true)
	}

	c.sources = append(c.sources,
		source{name: "environment (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY)", isFixed: true, Provider: &credentials.EnvAWS{}},
		source{name: "profile " + cmp.Or(os.Getenv("AWS_PROFILE"), "default") + " of ~/.aws", Provider: &credentials.FileAWSCredentials{}},
	)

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
	defer func(before string) {
		if before != "" && before != c.last.AccessKeyID {
			c.changedAt.Store(time.Now().UnixNano())
		}
	}(c.last.AccessKeyID)

	var reasons []string
	hasSkipped := false
	for _, s := range c.sources {
		v, err := s.RetrieveWithCredContext(cc)
		if err != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
			reasons = append(reasons, s.name+": "+s.reason(err))
			continue
		}

		isSession := s.isFixed && v.SessionToken != ""
		if isSession && hasSkipped {
			continue
		}

		c.current = s.Provider
		c.last = v
		c.usesSession.Store(isSession)
		if !isSession || !c.skipsSession.Load() {
			return v, nil
		}
		hasSkipped = true
	}

	switch {
	case hasSkipped: // There is no other source, and the token may have been replaced.
		return c.last, nil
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

// reloadCredentials reads the credentials again, after the store has refused a request. It reports whether the request may have had
// other credentials than the next one will. Stores differ in how they report a deleted key, so any refusal counts.
//
// Only an expired token changes the order of the sources, because a user may have chosen credentials for their narrow permissions. If
// the other source is refused too, the order is restored.
func (s *Store) reloadCredentials(r minio.ErrorResponse) (haveChanged bool) {
	// Concurrent requests with the old key are refused one after another.
	const inFlight = 10 * time.Second

	c := s.sources
	hasJustChanged := func() bool { return time.Since(time.Unix(0, c.changedAt.Load())) < inFlight }

	// Such a refusal says nothing about the new credentials.
	if !hasJustChanged() {
		hasExpired := saysExpired(r) || (mayMeanExpired(r) && c.hasWorked.Load())
		c.skipsSession.Store(c.usesSession.Load() && hasExpired)
	}

	s.credentials.Expire()
	_, _ = s.credentials.GetWithContext(nil) // The next request reports an error.
	return hasJustChanged()
}

// saysExpired reports whether r says that a session token is no longer valid.
func saysExpired(r minio.ErrorResponse) bool {
	return r.Code == "ExpiredToken" || r.Code == "ExpiredTokenException" || r.Code == "TokenRefreshRequired"
}

// mayMeanExpired reports whether r is how AWS or MinIO can answer an expired session token, but also a mistyped one.
func mayMeanExpired(r minio.ErrorResponse) bool {
	return r.Code == "InvalidToken" || r.Code == "InvalidTokenId" || r.Code == minio.InvalidAccessKeyID || hasNoMessage(r)
}
