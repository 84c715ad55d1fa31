// Package rules tests the repository's conventions: which package may import which, how files are written, where a
// task may be named, how statements are laid out, and that the docs link to what exists.
package rules
