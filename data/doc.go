// Package data turns the user's data into tokenized examples.
//
// # How
//
// Package internal/data/records reads the files, and internal/data/schema turns each record into an example. Load does that for the
// datasets of a recipe, counts duplicates and splits off the validation examples, group by group. Resolve finds the task,
// the classes and their weights, and Choose the automatic settings. Tokenize makes rows of token ids, with data/chat for
// conversations. They are written as a shard, or shown as the model will see them.
//
// # Tasks
//
// Each task has an encoder, in a file task_NAME.go: the record types that it accepts, how an example becomes rows and which
// tokens have a loss, and its part of the preview and the report. The records suggest a task ([DefaultTask]). A recipe
// may name any other one that accepts them.
//
// Special tokens that the tokenizer adds (<s>, [CLS]) are kept; before a completion they
// have no loss. The end of text is the tokenizer's eos_token. It is added unless the
// tokenizer or the text itself has put it there. Padding has no loss.
//
// # Long examples
//
// For examples longer than sequence_len, excess_length_strategy chooses: drop, truncate or
// error. The default is in the task's row in package job; some tasks split long texts into
// several examples. If no token with a loss remains, the example is dropped too, and counted
// as too long. With classes, numbers, sources and targets, a truncated example keeps the
// special tokens that the tokenizer adds.
//
// # Failure
//
// A record whose text, label or answer is missing is left out and counted. Any other
// record that cannot be used is an error that names file, line and field. Two other
// errors are an example without any token to train on, and one that the chat template
// refuses. With on_bad_row: skip the Report counts all these instead. It also counts what
// is dropped on purpose (long examples, duplicates). Nothing is skipped silently.
//
// # Who decides
//
// The recipe. Examples keep the order of the data; package shard shuffles them. The same
// data, recipe and tokenizer give the same examples on every machine.
package data
