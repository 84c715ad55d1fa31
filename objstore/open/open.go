// Package open opens an object store by its address: the path of a directory, or
// s3://BUCKET/PREFIX.
package open

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon/objstore"
	"carillon/objstore/dir"
	"carillon/objstore/s3"
)

// remoteStore is a store that is reached over a network.
type remoteStore struct {
	open      func() (objstore.Store, error)
	perSecond float64 // limit of requests per second; 0: none
}

// remoteStores maps each URL scheme to the parser of its addresses. To add a kind of store,
// write a package that passes objstore/storetest, and a row here.
var remoteStores = map[string]func(address string) (remoteStore, error){
	s3.Scheme: func(address string) (remoteStore, error) {
		a, err := s3.ParseAddress(address)
		return remoteStore{
			open:      func() (objstore.Store, error) { return s3.Open(a) },
			perSecond: a.PerSecond,
		}, err
	},
}

// parse returns the remote store at an address.
func parse(address string) (remoteStore, error) {
	for scheme, parseAddress := range remoteStores {
		if strings.HasPrefix(address, scheme) {
			return parseAddress(address)
		}
	}

	// Quote only the scheme in the error, because the rest of the address may contain credentials.
	scheme, _, _ := strings.Cut(address, "://")
	return remoteStore{}, fmt.Errorf("address starts with %s://; expected a directory, or an address that starts with %s",
		scheme, strings.Join(slices.Sorted(maps.Keys(remoteStores)), " or "))
}

const (
	// maxConcurrentCalls limits a process's connections to a bucket. It leaves room for small calls beside a large transfer.
	maxConcurrentCalls = objstore.MaxTransferRequests + 4
	// retryTimeout is how long a failing call to a bucket is retried.
	retryTimeout = time.Minute
	// interactiveTimeout is how long the first call is retried while a user is waiting. It is short because
	// the address may be mistyped.
	interactiveTimeout = 10 * time.Second
)

// Store opens the store at an address. It waits up to a minute for a bucket to answer.
func Store(ctx context.Context, address string) (objstore.Store, error) {
	return openRetrying(ctx, address, retryTimeout)
}

// Interactive opens the store at an address while a user is waiting. It gives up on a bucket after 10 seconds.
func Interactive(ctx context.Context, address string) (objstore.Store, error) {
	return openRetrying(ctx, address, interactiveTimeout)
}

// openRetrying opens a store. For a bucket it also sends a test request, which it retries until the timeout.
func openRetrying(ctx context.Context, address string, timeout time.Duration) (objstore.Store, error) {
	if IsLocal(address) {
		return dir.Open(address)
	}

	remote, err := parse(address)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	s, err := remote.open()
	if err != nil {
		return nil, err
	}

	// The first call is a List, because that distinguishes a missing bucket from a missing permission.
	err = objstore.Retry(s, timeout).List(ctx, "store-check/none/", func(string) error { return nil })
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", s, err)
	}

	if remote.perSecond > 0 {
		s = objstore.RateLimit(remote.perSecond, s)
	}
	return objstore.Retry(objstore.LimitConcurrency(maxConcurrentCalls, s), retryTimeout), nil
}

// Bucket opens the user's own files at an s3:// address, whose keys may have any characters. It sends no request.
func Bucket(address string) (objstore.Reader, error) {
	a, err := s3.ParseAddress(address)
	if err != nil {
		return nil, err
	}
	bucket, err := s3.Open(a)
	if err != nil {
		return nil, err
	}
	bucket.AnyKeys = true

	var s objstore.Store = bucket
	if a.PerSecond > 0 {
		s = objstore.RateLimit(a.PerSecond, s)
	}
	return objstore.Retry(s, retryTimeout), nil
}

// IsLocal reports whether an address is the path of a directory.
func IsLocal(address string) bool { return !strings.Contains(address, "://") }

// Absolute makes a directory's path absolute and checks any other address.
func Absolute(address string) (string, error) {
	if IsLocal(address) {
		return filepath.Abs(address)
	}
	_, err := parse(address)
	return address, err
}
