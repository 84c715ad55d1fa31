package system

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/internal/testtool"
	"carillon/objstore/open"
	"carillon/objstore/s3/s3test"
)

// All processes are killed, and the machine is lost with its files. Another machine resumes
// from the bucket, with another number of nodes.
func TestSameBitsFromABucketOnAnotherMachine(t *testing.T) {
	testtool.Long(t)
	server := s3test.Start(t, false)
	want := undisturbedOutcome(t, spec(t, long...))

	r := newRun(t, spec(t, long...), 3, "")
	r.Spec.Store = server.Address("team")
	killEverything(t, r, func(s progress) bool { return s.SavedStep >= 5 })

	next := r.resumed(t, 2)
	next.Spec.OutputDir = t.TempDir()
	res, err := next.train(testtool.Context(t))
	if err != nil {
		t.Fatalf("%v%s", err, logs(next.Spec.OutputDir))
	}
	want.check(t, res)

	next.Resume = false
	next.refused(t, "holds a checkpoint of step", "resume the job", "another store")
}

// The newest checkpoint in the bucket is damaged. The job reports it, resumes from the
// checkpoint before, and ends with the same bits.
func TestSameBitsPastADamagedCheckpoint(t *testing.T) {
	testtool.Long(t)
	server := s3test.Start(t, false)
	want := undisturbedOutcome(t, spec(t, long...))

	r := newRun(t, spec(t, long...), 2, "")
	r.Spec.Store = server.Address("team")
	killEverything(t, r, func(s progress) bool { return s.SavedStep >= 10 })
	corrupt(t, server)

	next := r.resumed(t, 3)
	notes := ""
	next.note = func(text string) { notes += text + "\n" }
	next.checkBits(t, want)
	if !strings.Contains(notes, "STEPS ARE LOST") {
		t.Errorf("no note says that steps are lost:\n%s", notes)
	}
}

// corrupt changes one byte of the checkpoint that HEAD names. A newer one may be complete, but not committed.
func corrupt(t *testing.T, server *s3test.Server) {
	t.Helper()
	store, err := open.Store(t.Context(), server.Address("team"))
	if err != nil {
		t.Fatal(err)
	}
	head, _, err := checkpoint.ReadHead(t.Context(), store, "bells")
	if err != nil {
		t.Fatal(err)
	}

	newest := filepath.Join(server.Objects("team"), "bells", checkpoint.Name(0, head.Step))
	chunks, err := filepath.Glob(filepath.Join(newest, "[0-9a-f]*"))
	if err != nil || len(chunks) == 0 {
		t.Fatal(chunks, err)
	}

	b, err := os.ReadFile(chunks[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	write(t, chunks[0], string(b))
}
