// Package training tests whole jobs of each task and method through the public API, on tiny models.
//
// pins.tsv has the hashes of such jobs, and defaults.tsv the settings that planning chooses. make pins checks both.
package training
