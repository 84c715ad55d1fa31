package inputs

import (
	"errors"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/objstore"
	"carillon/objstore/dir"
	"carillon/objstore/open"
	"carillon/objstore/s3/s3test"
	"carillon/objstore/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eachStore runs a test with a directory and with a bucket.
func eachStore(t *testing.T, test func(*testing.T, objstore.Store)) {
	t.Run("directory", func(t *testing.T) {
		store, err := dir.Open(t.TempDir())
		must(t, err)
		test(t, store)
	})
	t.Run("bucket", func(t *testing.T) {
		server := s3test.Start(t, false)
		for _, variable := range server.Env() {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
		}

		store, err := open.Store(t.Context(), server.Address("team"))
		must(t, err)
		test(t, store)
	})
}

const content = "the right bytes"

var errDamage = errors.New("it is damaged")

func TestPutReplacesADamagedInput(t *testing.T) {
	eachStore(t, func(t *testing.T, store objstore.Store) {
		for stored, reported := range map[string]bool{"the wrong bytes": true, "cut short": false, "": false, content: true} {
			key := checkpoint.ShardKey(hash(stored))
			must(t, objstore.PutOnce(t.Context(), store, key, []byte(stored)))
			if reported {
				if err := ReportDamage(t.Context(), store, key, errDamage); !errors.Is(err, errDamage) ||
					!strings.Contains(err.Error(), "submit the job again, which replaces") {
					t.Error(err)
				}
			}

			must(t, Put(t.Context(), store, key, strings.NewReader(content), int64(len(content))))
			got, _, err := objstore.ReadAll(t.Context(), store, key)
			if ok, _ := Stored(t.Context(), store, key, int64(len(content))); err != nil || string(got) != content || !ok {
				t.Errorf("%q became %q, %v; the report is gone: %t", stored, got, err, ok)
			}
		}
	})
}

func TestPutDownloadsNothingWithoutAReport(t *testing.T) {
	read := int64(0)
	store := objstore.Instrument(&objstore.Mem{}, func(call, _ string, _ time.Duration, bytes int64) {
		if call == "get" {
			read += bytes
		}
	})
	put := func() { must(t, Put(t.Context(), store, "key", strings.NewReader(content), int64(len(content)))) }

	put()
	put()
	if read != 0 {
		t.Errorf("%d bytes were read", read)
	}

	_ = ReportDamage(t.Context(), store, "key", errDamage)
	put()
	if read != int64(len(content)) {
		t.Errorf("%d bytes were read after a report; want %d", read, len(content))
	}
}

func TestAReaderThatCannotReportSaysWhatToRemove(t *testing.T) {
	err := ReportDamage(t.Context(), storetest.LosePowerAfter(0, &objstore.Mem{}), "key", errDamage)
	if !errors.Is(err, errDamage) || !strings.Contains(err.Error(), "remove key from the store") {
		t.Error(err)
	}
}
