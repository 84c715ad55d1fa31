//go:build race

package system

// longSteps is lower under the race detector, which makes the Go backend about ten times slower.
const longSteps = 24
