// Package infer loads a base model with any number of adapters, and generates text with them.
//
// A Model is a Base with one adapter, or none. Several Models share a Base, whose weights are on the device once.
// Adapters with the same configuration also share a model.Session, with its compiled programs. Each Model gives
// the same results as it would alone, to the last bit. An adapter's directory records what was trained, and how
// a text is turned into a prompt.
//
// An adapter that was trained on a different base model is refused. This check needs the adapter to record the
// hash of its base model, or to name a base directory that exists on this machine. If an adapter's tensors do not
// fit the model, the error names them.
package infer
