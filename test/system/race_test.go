//go:build race

package system

// raced is true under the race detector, which makes the Go backend about ten times slower.
// Each kind of test then runs only its first case; CI also runs all cases without it.
const (
	raced     = true
	longSteps = 24
)
