// Package rules tests the conventions that the linters of .golangci.yml do not check: which of our packages may import
// which, how files are written, how statements are laid out, and that the docs link to what exists.
package rules
