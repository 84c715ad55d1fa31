// Package data turns the user's data into tokenized examples.
//
// Package data/records reads the files, and data/schema turns each record into an example. [Open]
// and [Load] do that for the datasets of a recipe, count duplicates and hold out the validation set. [Corpus.Resolve]
// finds the task and its classes, and [Corpus.Measure] the lengths that the automatic settings depend on.
// [Corpus.Tokenize] produces rows of token ids, using data/chat for conversations. The rows are written as a shard, or
// previewed as the model will see them.
//
// The data may be larger than memory. The parsed records and their tokens are on disk, in package data/cache, and only a small
// entry for each example is in memory (examples.go). Whatever needs a pass over the texts is cached too, under a key that
// covers all that it depends on.
//
// Examples keep the order of the data; package shard shuffles them. The same data, recipe and tokenizer give the same
// examples on every machine.
//
// # Tasks
//
// Each task has an encoder, in a file task_NAME.go: the record types that it accepts, how an example becomes rows and which
// tokens have a loss, and its part of the preview and the report. The record type determines the default task
// ([DefaultTask]). A recipe may choose any other task that accepts this type.
//
// Special tokens that the tokenizer adds (<s>, [CLS]) are kept. They have no loss if they precede a completion. The
// tokenizer's eos_token is appended to each text that does not already end with it. Padding has no loss.
//
// # Long examples
//
// excess_length_strategy decides what happens to examples longer than sequence_len: drop, truncate or error. The
// default depends on the task, and some tasks split long texts into several examples. If truncation leaves no token
// with a loss, the example is dropped and counted as too long. In classification, regression and sequence-to-sequence
// tasks, a truncated example keeps the special tokens that the tokenizer adds.
//
// # Failure
//
// A record whose text, label or answer is missing is left out and counted. Any other
// record that cannot be used is an error that names file, line and field. Two other
// errors are an example without any token to train on, and one that the chat template
// refuses. With on_bad_row: skip the Report counts all these instead. It also counts what
// is dropped on purpose (long examples, duplicates). Nothing is skipped silently.
package data
