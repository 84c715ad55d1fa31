// Package data turns the user's data into tokenized examples.
//
// # How
//
// Package data/records reads the files, and data/schema makes an example of each record. Load does that for the data
// sets of a recipe, counts duplicates and splits off the validation examples, group by group. Resolve finds the task,
// the classes and their weights, and Choose the automatic settings. Tokenize makes rows of token ids, with data/chat for
// conversations. They are written as a shard, or shown as the model will see them.
//
// # Which tokens have a loss
//
//   - Prompt and completion: the completion and one end of text after it; with
//     train_on_inputs the prompt too. The two are tokenized separately. If the model has no
//     encoder, the source counts as the prompt and the target as the completion.
//   - Text: all tokens. Texts are concatenated, with an end of text after each, and cut into
//     rows. With sample_packing each text is an example of its own.
//   - Text with task_type masked_lm: the masked tokens. Each text is an example of its own,
//     between the tokenizer's special tokens, which are never masked. Package shard draws
//     the masks for each batch.
//   - Conversation: what the assistant says, up to and including the end of its turn; with
//     mask_history only in its last turn. The chat template alone writes all special tokens.
//   - Text (or two texts) with a class or a number: only the class or number has a loss.
//   - Text (or two texts) with several labels: each label of the job, whether the text has it or not.
//   - Words with labels: the first token of each word.
//   - Source and target, for an encoder-decoder: the whole target, with its end of text.
//
// Special tokens that the tokenizer adds (<s>, [CLS]) are kept; before a completion they
// have no loss. The end of text is the tokenizer's eos_token. It is added unless the
// tokenizer or the text itself has put it there. Padding has no loss. Nor has the first
// token of a row or of a packed example, because no token before it could predict it.
//
// # Long examples
//
// For examples longer than sequence_len, excess_length_strategy chooses: drop, truncate or
// error. By default texts with a class or a number are truncated (of two texts the longer
// one first), texts for masked_lm and token_cls are split into several examples, and all others are
// dropped. If no token with a loss remains, the example is dropped too, and counted as too
// long. A truncated example loses its end of text, so that the model does not learn to stop
// in the middle. With classes, numbers, sources and targets, the special tokens that the
// tokenizer adds are kept.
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
