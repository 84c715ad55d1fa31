package model

import (
	"runtime/debug"
	"testing"
)

// The models are tiny and their graphs short-lived, so by default the garbage collector runs very often.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}
