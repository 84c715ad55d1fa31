//go:build !race

package sim

// usualLives is how many lives go test runs.
const usualLives = 200
