//go:build !race

package system

const (
	raced     = false
	longSteps = 60
)
