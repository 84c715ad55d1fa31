// Package training tests whole jobs of each task and method through the public API, on tiny models.
//
// pins.tsv records the expected hashes of such jobs' results, and defaults.tsv the default settings that Carillon is
// expected to choose. "make pins" checks that neither has changed.
package training
