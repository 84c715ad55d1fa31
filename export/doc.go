// Package export writes and reads the formats of other libraries. Each format's writer and reader share its tables of names
// and options.
//
// What a job has trained becomes an adapter directory in the format of PEFT (LoRA, IA3, prompts, prefixes) or AdapterHub
// (bottlenecks), or a full Hugging Face model, which is either fully trained or has an adapter merged into it. Adapters in
// both formats are read for inference, merging and training.
//
// FromStore exports a checkpoint of a job. The checkpoint's manifest lists the tensors, and the job's settings
// determine the format. Weights are never taken from a running node, so an export always equals a saved state. The
// SHA-256 of the weights file identifies the result. That file contains no time, path or version, so the same job
// gives the same hash wherever it ran. A directory is written under a temporary name, and atomically replaces an
// earlier export of the same name.
//
// Open reads an adapter of either library, and converts its configuration and tensor names to Carillon's.
// LoadInitWeights turns the adapter into the initial weights of a job with init_from.
//
// An export fails, and leaves its directory untouched, if a value is not finite or too large for its type, or if the
// directory holds anything but an earlier export's recorded files. If an adapter uses an unsupported option, the error names it.
// An adapter for a different base model is detected by the recorded base hash, or else by tensors that do not fit.
package export
