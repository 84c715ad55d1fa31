package s3

import (
	"os"
	"testing"
	"time"

	"carillon/objstore"
	"carillon/objstore/s3/s3test"
	"carillon/objstore/storetest"
)

// open returns an empty store in the server's bucket.
func open(t *testing.T, server *s3test.Server) *Store {
	t.Helper()
	a, err := ParseAddress(server.Address(prefixOf(t)))
	if err != nil {
		t.Fatal(err)
	}

	s, err := Open(a)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestS3(t *testing.T) {
	for name, secure := range map[string]bool{"http": false, "https": true} {
		t.Run(name, func(t *testing.T) {
			server := s3test.Start(t, secure)
			storetest.Run(t, func(t *testing.T) objstore.Store {
				if os.Getenv(s3test.EndpointEnv) != "" {
					// MinIO closes the connection after a refused write, which can break the next request on it.
					return objstore.Retry(open(t, server), time.Minute)
				}
				return open(t, server)
			})
		})
	}
}
