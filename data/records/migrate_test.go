package records

import (
	"context"
	"errors"
	"testing"

	"carillon/internal/hub"
	"carillon/job"
)

func TestFilesAreReadAsAnEarlierVersionHasReadThem(t *testing.T) {
	errOther := errors.New("other examples")

	for _, tt := range []struct {
		path, encoding, trainedOn string
		found                     bool
	}{
		{file(t, "x.csv", "a\ncaf\xe9 \x80\n"), "", "a / café €", true},
		{file(t, "x.csv.gz", string(compress(t, "x.gz", []byte("a\ncaf\xe9\n")))), "", "a / café", true},
		{file(t, "x.csv", "a\x00\n\x00\xe9\x00"), "", "a / é", true},
		{file(t, "x.csv", "\x00a\x00\n\x00\xe9"), "", "a / é", true},
		{file(t, "x.txt", "caf\xe9\r\n"), "", "text / café\r\n", true},
		{file(t, "x.txt", "café\r\n"), "", "text / café\r\n", true},
		{file(t, "x.txt", "\xe4\xe0\r\n"), "windows-1251", "text / да\r\n", true},
		{tree(t, map[string]string{"1.csv": "a\ncaf\xe9\n", "2.csv": "a\nthé\n"}), "", "a / café / thé", true},
		{tree(t, map[string]string{"a/1": "caf\xe9", "b/1": "thé\rx\ny"}), "", "file|text|label / a/1|café|a / b/1|thé\rx\ny|b", true},
		{file(t, "x.csv", "a\nth\xe9\n"), "", "a / café", false},
	} {
		err := OrAsEarlier(t.Context(), func(ctx context.Context) error {
			var got []Record
			for r, err := range Read(ctx, hub.Client{}, job.Dataset{Path: tt.path, Encoding: tt.encoding}) {
				if err != nil {
					return err
				}
				got = append(got, r)
			}

			if shown(got) != tt.trainedOn {
				return errOther
			}
			return nil
		})

		if (err == nil) != tt.found {
			t.Errorf("%q: error %v", tt.trainedOn, err)
		}
	}
}

func TestRecordsOfAnEarlierReadingAreCachedApart(t *testing.T) {
	files, err := Find(t.Context(), hub.Client{}, job.Dataset{Path: file(t, "x.txt", "a\r\n")}, func(string, int, int) {})
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()

	versions := map[[32]byte]bool{}
	_ = OrAsEarlier(t.Context(), func(ctx context.Context) error {
		version, _, _ := files.Version(ctx)
		versions[version] = true
		return errors.New("other examples")
	})

	if len(versions) != 1+len(earlierReadings) {
		t.Errorf("%d versions for %d readings", len(versions), 1+len(earlierReadings))
	}
}
