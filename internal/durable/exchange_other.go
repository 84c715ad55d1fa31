//go:build !linux

package durable

// exchange swaps two directories. It is not atomic: the path b does not exist for a moment.
func exchange(a, b string) error { return exchangeByRenames(a, b) }
