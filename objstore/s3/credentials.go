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
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

var errNoCredentials = errors.New("no credentials found for the store")

// source is one of the places where credentials can be.
type source struct {
	name string
	credentials.Provider
}

// chain tries the sources in the same order as AWS's own tools, and uses the first credentials that it finds until
// they expire. It replaces minio-go's chain, which does not report why each source has failed. It needs no mutex,
// because credentials.Credentials holds its own lock while it calls the chain.
type chain struct {
	sources []source
	current credentials.Provider
	last    credentials.Value // the most recently retrieved credentials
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
	return &http.Client{
		Timeout:       10 * time.Second,
		CheckRedirect: stay,
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext},
	}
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
	var reasons []string
	for _, s := range c.sources {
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
