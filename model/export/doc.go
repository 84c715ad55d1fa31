// Package export writes what a job has trained in formats that other libraries load: an
// adapter directory in the format of PEFT (LoRA, IA3, prompts, prefixes) or AdapterHub
// (bottlenecks), or a full Hugging Face model, fully trained or a base with an adapter
// merged into it. It also reads adapters, its own and theirs, for inference, merging and
// training.
//
// # How
//
// FromStore takes the newest checkpoint of a job and writes its trainables according to
// the spec and the list of tensors in the manifest. It never uses a node's memory, so
// what is exported is what is saved. The SHA-256 of the weights file identifies the
// result. The file has no time, path or version in it: the same job gives the same hash
// wherever it ran. A directory is written under a temporary name, and appears complete or
// not at all; it replaces an earlier export of the same name at once.
//
// Open converts an adapter of either library to a recipe's keys and to the tensor names
// that we train. LoadInitWeights makes from it what a job with init_from starts from: one
// file, which is the same whichever library wrote the adapter.
//
// # Failure
//
// Numbers that are not finite, or too large for the type, are refused before anything
// gets the directory's name, and so is a directory with anything but an earlier export.
// If an adapter has something that is not supported, the error names the key. An adapter
// for another base is refused: by the base's hash if the adapter has it, else by the
// tensors that do not fit.
//
// # Who decides
//
// The manifest says what the tensors are; the spec says how they are stored.
package export
