package model

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"testing"

	"carillon/model/backend"
)

// TestMain fails if any test has compiled a product that is not ours, or a call of the C library.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the models are tiny and their graphs short-lived, so by default the garbage collector runs very often
	status := m.Run()
	if found := backend.MachineDependent(); len(found) > 0 {
		fmt.Printf("FAIL: %d operations in the tests' programs may give other bits on other processors, expected 0: %q\n",
			len(found), slices.Compact(found))
		status = 1
	}
	os.Exit(status)
}
