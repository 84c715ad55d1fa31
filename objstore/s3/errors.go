package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"carillon/internal/errcode"
	"carillon/objstore"
)

// These errors are handled within this package.
var (
	errConflict = errors.New("another request is changing the object") // HTTP status 409
	errRange    = errors.New("the range is outside of the object")     // HTTP status 416
)

// explain prefixes an error with the operation, and translates it to an error of package objstore, such as
// ErrNotExist. If a person must act, the message says what to do. If the server has refused the request, explain
// also invalidates the cached credentials.
func (s *Store) explain(ctx context.Context, op string, err error) error {
	if err == nil {
		s.sources.hasWorked.Store(true)
		return nil
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", op, ctx.Err())
	}

	var r minio.ErrorResponse
	if !errors.As(err, &r) {
		return s.explainConnection(op, err)
	}

	switch {
	case r.Code == minio.NoSuchKey:
		return fmt.Errorf("%s: %w", op, objstore.ErrNotExist)
	case r.StatusCode == http.StatusPreconditionFailed:
		return fmt.Errorf("%s: %w", op, objstore.ErrStale)
	case r.Code == "ConditionalRequestConflict" || r.Code == "OperationAborted":
		return fmt.Errorf("%s: %w", op, errConflict)
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return fmt.Errorf("%s: %w", op, errRange)
	case r.Code == minio.NoSuchBucket:
		return fmt.Errorf("%s: there is no bucket %s at %s: create it or correct the address", op, s.address.Bucket, s.endpoint)
	case isFull(r):
		return fmt.Errorf("%s: %w: free space at %s: %s", op, objstore.ErrFull, s, describe(r))
	case r.Code == minio.RequestTimeTooSkewed:
		// This counts as temporary, because most machines correct their clocks themselves.
		return fmt.Errorf("%s: %w: the clock of this machine is wrong, it says %s: set it, or start a time service such as chrony",
			op, objstore.ErrTemporary, time.Now().UTC().Format(time.DateTime+" MST"))
	case isTemporary(r):
		return fmt.Errorf("%s: %w: %s", op, objstore.ErrTemporary, describe(r))
	}

	haveChanged := s.reloadCredentials(r)

	switch {
	case hasNoMessage(r):
		return fmt.Errorf("%s: %w: %s answers 400 Bad Request, as it does if a session token has expired", op, objstore.ErrTemporary, s)
	case saysExpired(r) || haveChanged:
		return fmt.Errorf("%s: %w: %s", op, objstore.ErrTemporary, describe(r))
	case r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusUnauthorized:
		return errcode.Wrap(errcode.StoreUnavailable, fmt.Errorf("%s: %s refuses these credentials: %s", op, s, describe(r)))
	}
	return errcode.Wrap(errcode.StoreUnavailable, fmt.Errorf("%s: %s answers: %s", op, s, describe(r)))
}

// explainConnection explains the error of a request that got no response.
func (s *Store) explainConnection(op string, err error) error {
	var unknown x509.UnknownAuthorityError
	var wrongName x509.HostnameError
	var record tls.RecordHeaderError

	switch {
	case errors.As(err, &unknown):
		return fmt.Errorf("%s: this machine does not trust the certificate of %s: set AWS_CA_BUNDLE to the file of its CA: %w",
			op, s.endpoint, err)
	case errors.As(err, &wrongName):
		return fmt.Errorf("%s: the certificate of %s is for another host: %w", op, s.endpoint, err)
	case errors.As(err, &record), strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return fmt.Errorf("%s: %s does not use TLS: set its endpoint to http://", op, s.endpoint)
	case errors.Is(err, errNoCredentials):
		return fmt.Errorf("%s: %w", op, err)
	}
	return fmt.Errorf("%s: %w: %w", op, objstore.ErrTemporary, err)
}

// hasNoMessage reports whether r is a 400 response without a body, for which minio-go uses the status as the error
// code. AWS answers an HTTP HEAD request in this way if the session token has expired.
func hasNoMessage(r minio.ErrorResponse) bool {
	return r.StatusCode == http.StatusBadRequest && strings.HasPrefix(r.Code, "400")
}

// isTemporary reports whether the same request may succeed later, with the same credentials.
func isTemporary(r minio.ErrorResponse) bool {
	switch r.Code {
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "RequestTimeout", "Throttling", "ThrottlingException", "RequestLimitExceeded",
		"RequestThrottled", "InternalError", "BadDigest", "XAmzContentChecksumMismatch",
		"IncompleteBody":
		return true
	}

	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	}
	return r.StatusCode >= http.StatusInternalServerError && r.StatusCode != http.StatusNotImplemented
}

// isFull reports whether the store is out of space.
func isFull(r minio.ErrorResponse) bool {
	return r.StatusCode == http.StatusInsufficientStorage || r.Code == "QuotaExceeded" || r.Code == "XMinioStorageFull"
}

// describe returns a server's error response on one line.
func describe(r minio.ErrorResponse) string {
	message := strings.Join(strings.Fields(r.Message), " ")
	return fmt.Sprintf("%d %s: %s", r.StatusCode, r.Code, message)
}
