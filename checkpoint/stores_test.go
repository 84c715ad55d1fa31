package checkpoint

import (
	"fmt"
	"testing"

	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/objstore/s3/s3test"
)

// onEveryStore runs a test with stores in memory, in directories and in a bucket. Each call of
// empty returns a new store.
func onEveryStore(t *testing.T, test func(t *testing.T, empty func() objstore.Store)) {
	at := func(t *testing.T, address func() string) func() objstore.Store {
		return func() objstore.Store {
			s, err := open.Store(t.Context(), address())
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
	}

	t.Run("memory", func(t *testing.T) { test(t, func() objstore.Store { return &objstore.Mem{} }) })
	t.Run("directory", func(t *testing.T) { test(t, at(t, func() string { return t.TempDir() })) })
	t.Run("bucket", func(t *testing.T) {
		server := s3test.Start(t, false)
		n := 0
		test(t, at(t, func() string {
			n++
			return server.Address(fmt.Sprint("store", n))
		}))
	})
}
