package model

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/job/layout"
	"carillon/shard"
)

// TestMain fails if a test has compiled a matmul without Carillon's kernels, or a call to the C library.
func TestMain(m *testing.M) {
	// The models are tiny and their graphs short-lived, so by default the garbage collector runs very often.
	debug.SetGCPercent(400)

	status := m.Run()
	if found := backend.MachineDependent(); len(found) > 0 {
		fmt.Printf("FAIL: %d operations in the tests' programs may give other bits on other processors, expected 0: %q\n",
			len(found), slices.Compact(found))
		status = 1
	}
	os.Exit(status)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// errorMatches reports whether err contains want. An empty want matches only a nil error.
func errorMatches(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), want)
}

// override sets a package variable until the end of the test.
func override(t *testing.T, variable *int, value int) {
	old := *variable
	t.Cleanup(func() { *variable = old })
	*variable = value
}

// fingerprint calls Fingerprints for a single session.
func (s *Session) fingerprint(rows int, lengths []int, target int, seed uint64, workers int) ([32]byte, error) {
	var shapes []layout.Shape
	for _, length := range lengths {
		shapes = append(shapes, s.shapeOf(rows, length, target))
	}

	sums, errs := Fingerprints([]*Session{s}, shapes, seed, workers)
	return sums[0], errs[0]
}

// shapeOf returns the shape of padded rows.
func (s *Session) shapeOf(rows, length, target int) layout.Shape {
	return s.task.rowsShape(shard.Batch{Rows: rows, Len: length, TargetLen: target}, s.task.textsPerRow())
}
