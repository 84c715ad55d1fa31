// Package safetensors reads and writes files in the safetensors format
// (https://github.com/huggingface/safetensors#format): an 8-byte length, a JSON
// header of names, types, shapes and offsets, and the numbers.
//
// A file is mapped into memory and checked completely before it is used: every offset and
// size, and that the tensors cover the data without overlap or gap. Float32 converts F32,
// F16 and BF16 to float32, exactly. OpenDir opens all files of a Hugging Face directory
// as one.
//
// Write always uses the same layout, so that equal tensors give equal bytes: tensors sorted by name, compact
// JSON, the header padded with spaces to a multiple of 8 bytes, and the metadata {"format":"pt"}.
//
// The error for a damaged file names the file, the tensor and the expected value. Write
// checks that the file's data type can represent all values before it writes anything.
package safetensors
