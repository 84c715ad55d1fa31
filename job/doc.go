// Package job defines what a user submits, how jobs and nodes are named, and where in a
// run something happened. All other packages may import it; it imports none of them.
//
// # How
//
// A recipe is a YAML file with the keys of Axolotl and PEFT. A Recipe holds what it says, and its Spec
// has all defaults filled in. The Spec is sent and stored as JSON. Identity hashes the
// settings that can change the trained weights; paths count as hashes of their contents.
// RandomKey makes all random numbers of a job.
//
// # Failure
//
// No key is ignored. An unknown key is an error that names the nearest one, or the
// spelling here if it is another trainer's. Errors name file, line, key and value, and say
// what would be right.
//
// # Who decides
//
// This package checks only what the recipe alone can show. Whether the model has the
// modules, the machine the memory or the directory the files is checked where they are
// opened.
package job
