// Package infer loads a base model with any number of adapters, and generates text with them.
//
// # How
//
// A Model is a Base with one adapter, or none. Several Models share a Base, whose weights are on the device once.
// Adapters with the same configuration also share a session of package model, with its compiled programs. Each Model
// gives the same results as it would alone, to the last bit.
//
// # Failure
//
// An adapter of another base model is refused, by the base's hash, if the adapter has that hash or its base's directory
// exists here. An adapter that does not fit is refused with the names of its tensors.
//
// # Who decides
//
// The adapter's directory says what was trained, and how a text becomes its prompt.
package infer
