//go:build !race

package testtool

// Raced is true under the race detector, which makes the Go backend about ten times slower.
const Raced = false
