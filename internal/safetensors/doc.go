// Package safetensors reads and writes files in the safetensors format
// (https://github.com/huggingface/safetensors#format): an 8-byte length, a JSON
// header of names, types, shapes and offsets, and the numbers.
//
// # How
//
// A file is mapped into memory and checked completely before it is used: every offset and
// size, and that the tensors cover the data without overlap or gap. Float32 converts F32,
// F16 and BF16 to float32, exactly. OpenDir opens all files of a Hugging Face directory
// as one.
//
// Write has one layout: tensors by name, compact JSON, the header padded with
// spaces to 8 bytes, metadata {"format":"pt"}. So equal tensors give equal bytes.
//
// # Failure
//
// The error for a damaged file names the file, the tensor and the expected value. Write
// checks all numbers before it writes anything.
package safetensors
