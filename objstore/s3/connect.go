package s3

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// connect creates the client. It sends no request.
func connect(a Address) (*Store, error) {
	s := &Store{address: a, stallTimeout: stallTimeout}

	config, err := a.complete()
	if err != nil {
		return s, err
	}
	s.endpoint = config.endpoint

	u, err := parseEndpoint(config.endpoint)
	if err != nil {
		return s, err
	}

	httpTransport, err := transport(u.Scheme == "https", config.caBundle)
	if err != nil {
		return s, err
	}
	if s.sse, err = a.encryption(); err != nil {
		return s, err
	}

	s.sources = newChain()
	s.credentials = credentials.New(s.sources)
	client, err := minio.New(u.Host, &minio.Options{
		Creds:        s.credentials,
		Secure:       u.Scheme == "https",
		Region:       config.region,
		Transport:    httpTransport,
		BucketLookup: a.lookup(config.endpoint != awsEndpoint),
		// Make a single attempt, and leave retries to objstore.Retry. If the library retried a conditional write
		// after a lost reply, it would report its own successful write as a conflict.
		MaxRetries: 1,
	})
	s.core = minio.Core{Client: client}
	return s, err
}

// lookup says whether the bucket's name goes into the path or into the host name. For servers other than AWS the
// default is the path, because they rarely have a host name for each bucket.
func (a Address) lookup(notAWS bool) minio.BucketLookupType {
	if a.PathStyle != nil {
		if *a.PathStyle {
			return minio.BucketLookupPath
		}
		return minio.BucketLookupDNS
	}

	if notAWS {
		return minio.BucketLookupPath
	}
	return minio.BucketLookupAuto
}

func (a Address) encryption() (encrypt.ServerSide, error) {
	switch a.SSE {
	case "AES256":
		return encrypt.NewSSE(), nil
	case "aws:kms":
		return encrypt.NewSSEKMS(a.KMSKey, nil)
	}
	return nil, nil
}

// transport returns an HTTP transport that trusts the system's CAs and those in caBundle.
func transport(secure bool, caBundle string) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}

	// By default only 16 idle connections per host are kept for reuse. A large checkpoint is transferred over more
	// than that, so raise the limit to avoid reconnecting.
	t.MaxIdleConnsPerHost = t.MaxIdleConns

	if caBundle == "" || !secure {
		return t, nil
	}

	pem, err := os.ReadFile(caBundle)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}

	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s contains no PEM certificate", caBundle)
	}

	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}
	return t, nil
}
