// Package job defines a training job: its settings, its identifiers and its states.
//
// A [Spec] has all settings of a job, in sections. Package recipe makes it from what a user has written, and it is sent
// and stored as JSON. Package tasks has the table of tasks, and package rng makes a job's random numbers.
package job
