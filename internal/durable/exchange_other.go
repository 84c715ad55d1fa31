//go:build !linux

package durable

// exchange swaps the names of two directories. The second name is missing for a moment.
func exchange(a, b string) error { return exchangeByRenames(a, b) }
