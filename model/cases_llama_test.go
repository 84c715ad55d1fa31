package model

// llamaCases are the models of package llama without a method: all in float32, one in
// bfloat16 and in float16 too.
var llamaCases = []refCase{
	full("llama", "base"), full("llama", "full"), full("llama-bf16", "base"), full("llama-f16", "base"),
	full("llama3", "base"), full("mistral", "base"), full("qwen2", "base"), full("qwen3", "base"),
}
