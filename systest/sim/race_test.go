//go:build race

package sim

// usualLives is how many lives go test runs. The race detector makes each ten times slower.
const usualLives = 20
