//go:build !race

package system

const longSteps = 60
