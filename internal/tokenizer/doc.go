// Package tokenizer turns text into token ids and back. It reads the tokenizer.json of a
// Hugging Face directory, or a SentencePiece model, and gives the same ids and texts as the
// Hugging Face tokenizers library.
//
// # Encoding and decoding
//
// Encode (encode.go) finds added tokens such as <|endoftext|> in the text (added.go). It
// normalizes the text between them (normalize.go), searches the result for the added tokens
// that have the option "normalized", and splits the rest into words (pretokenize.go).
// The model turns each word into ids:
// byte-level BPE (bpe.go), BPE over characters with byte fallback (charbpe.go), WordPiece or
// Unigram. The ids of words are cached. Encode adds no special tokens around a text: AddSpecialTokens and
// AddSpecialTokensToPair do that (template.go). Decode and Stream use the same decoder; Stream returns text
// while the ids are generated.
//
// Encoding takes time linear in the length of a text, and O(n log n) in the length of a word.
// The regular expressions of GPT-2, Llama 3 and Qwen2 are implemented by hand; for others the
// time depends on the expression.
//
// tokenizer_config.json and the other files beside tokenizer.json define the special tokens
// and the chat template. For some classes they override tokenizer.json, as in transformers
// 4.57 (config.go): add_bos_token and add_eos_token for Llama, do_lower_case for BERT,
// add_prefix_space for ByteLevel. In files that transformers 5 has saved, tokenizer.json says
// which special tokens a text gets.
//
// Truncation and padding are ignored, because the recipe sets the lengths.
// clean_up_tokenization_spaces is ignored, because it would change a model's output.
//
// # Text that is not UTF-8
//
// With a ByteLevel step and no normalizer, Decode(Encode(s)) is s for any bytes. Otherwise
// each byte that is not valid UTF-8 becomes U+FFFD; that includes the bytes of surrogates.
//
// # Failure
//
// Open returns an error that names any unsupported component or option, because wrong ids
// would train a wrong model without a warning. For a damaged file it names the file and the
// place. Encoding fails only if a text exceeds a limit on time or memory: see Err.
package tokenizer
