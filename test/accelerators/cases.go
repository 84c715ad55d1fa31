//go:build cgo && linux && amd64

package main

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/recipe"
)

// configs holds the config.json of each model.
var configs = map[string]string{
	"gpt2": `{"model_type":"gpt2","vocab_size":512,"n_positions":256,"n_embd":128,"n_layer":2,"n_head":2}`,
	"bert": `{"model_type":"bert","architectures":["BertForMaskedLM"],"vocab_size":512,"hidden_size":128,"intermediate_size":256,
		"num_hidden_layers":2,"num_attention_heads":2,"max_position_embeddings":256,"type_vocab_size":2}`,
	"t5": `{"model_type":"t5","is_encoder_decoder":true,"vocab_size":512,"d_model":128,"d_kv":64,"d_ff":256,"num_layers":2,"num_heads":2,
		"decoder_start_token_id":0,"pad_token_id":0}`,
	"llama":  llama(512, 128, 256, 2, 2, 1, true),
	"gemma2": small("gemma2", 2, `"num_key_value_heads":1,"head_dim":64,"sliding_window":32`),
	"gemma3": small("gemma3_text", 2, `"num_key_value_heads":1,"head_dim":128,"sliding_window":512`),
	"gemma4": small("gemma4_text", 2, `"num_key_value_heads":1,"global_head_dim":64,"layer_types":["full_attention","full_attention"],
		"num_kv_shared_layers":1,"hidden_size_per_layer_input":16`),
	"ministral3": small("ministral3", 1, `"num_key_value_heads":1`),
	"phi3":       small("phi3", 1, `"partial_rotary_factor":0.5`),
	"lfm2":       small("lfm2", 1, `"layer_types":["conv"]`),
	"qwen3_5": small("qwen3_5_text", 2, `"num_key_value_heads":1,"head_dim":64,"full_attention_interval":2,"linear_num_key_heads":1,
		"linear_num_value_heads":2`),
	"modernbert": small("modernbert", 2, `"local_attention":32`),
	"mpnet":      small("mpnet", 1, `"architectures":["MPNetForMaskedLM"]`),
	// This model's gradient is large enough to be quantized on the device.
	"llama35m": llama(32768, 1024, 256, 1, 16, 4, true),
	"llama1b":  llama(128256, 2048, 8192, 16, 32, 8, true),
	"llama8b":  llama(128256, 4096, 14336, 32, 32, 8, false),
	"llama70b": llama(128256, 8192, 28672, 80, 64, 8, false),
	"qwen30b-a3b": `{"model_type":"qwen3_moe","vocab_size":151936,"hidden_size":2048,"intermediate_size":6144,"num_hidden_layers":48,
		"num_attention_heads":32,"head_dim":128,"max_position_embeddings":40960,"norm_topk_prob":true}`,
	"gpt2-124m": `{"model_type":"gpt2","vocab_size":50257,"n_positions":1024,"n_embd":768,"n_layer":12,"n_head":12}`,
	"bert-110m": `{"model_type":"bert","architectures":["BertForMaskedLM"],"vocab_size":30522,"hidden_size":768,"intermediate_size":3072,
		"num_hidden_layers":12,"num_attention_heads":12,"max_position_embeddings":512,"type_vocab_size":2}`,
	"t5-220m": `{"model_type":"t5","is_encoder_decoder":true,"vocab_size":32128,"d_model":768,"d_kv":64,"d_ff":3072,"num_layers":12,
		"num_heads":12,"decoder_start_token_id":0,"pad_token_id":0}`,
}

// small returns the config.json of a small model. keys holds additional JSON members, such as `"head_dim":64`.
func small(modelType string, layers int, keys string) string {
	return fmt.Sprintf(`{"model_type":%q,"vocab_size":512,"hidden_size":128,"intermediate_size":256,"num_hidden_layers":%d,
		"num_attention_heads":2,"max_position_embeddings":4096,%s}`, modelType, layers, keys)
}

func llama(vocab, width, hidden, layers, heads, kvHeads int, tied bool) string {
	const config = `{"model_type":"llama","vocab_size":%d,"hidden_size":%d,"intermediate_size":%d,"num_hidden_layers":%d,
		"num_attention_heads":%d,"num_key_value_heads":%d,"max_position_embeddings":131072,"tie_word_embeddings":%t}`
	return fmt.Sprintf(config, vocab, width, hidden, layers, heads, kvHeads, tied)
}

// sets are the lists of cases that the flag -set chooses from. A case is a string of words: a model from configs, a
// method, the batch size as rows x tokens, and any words from the options map. "flash" is ignored on a TPU.
// A case can also have the format attentionCase, which a TPU leaves out.
var sets = map[string][]string{
	"short": {"llama lora 2x128 bf16 flash 4bit", "llama35m full 1x16 bf16"},
	"tiny": {
		"llama lora 2x128 bf16 flash 4bit eval generate",
		"llama35m full 1x16 bf16",
		"llama35m full 1x16 q32",
		"llama prefix 2x128 generate",
		"llama lora 2x128 bf16 packing kl checkpointing",
		"llama lora 1x1280 bf16 packing checkpointing",
		"gpt2 full 2x128 eval generate",
		"gpt2 lora 2x128 bf16 flash 8bit dropout",
		"gpt2 prefix 2x128 bf16",
		"bert full 2x128 bf16 eval",
		"bert lora 2x128 classes eval",
		"bert prefix 2x128 bf16 classes",
		"t5 full 2x128 bf16 eval generate",
		"t5 lora 2x128 dropout",
		"t5 prefix 2x128 bf16",
		"gemma2 lora 2x128 bf16",
		"gemma4 lora 2x128 bf16 4bit generate",
		"ministral3 lora 2x128 bf16 flash",
		"phi3 lora 2x128 bf16 flash",
		"lfm2 full 2x128 bf16 packing generate",
		"qwen3_5 full 2x128 bf16 packing generate",
		"modernbert lora 2x128 bf16 classes eval",
		"mpnet full 2x128 bf16",
	},
	"real": {
		"llama1b lora 1x2048 bf16 flash",
		"llama8b lora 1x2048 bf16 flash",
		"llama8b lora 1x4096 bf16 rank32 128lanes",
		"llama8b lora 1x4096 bf16 rank32 flash",
		"llama1b lora 1x2048 bf16",
		"llama1b full 1x2048 bf16 flash 8lanes",
		"llama8b lora 1x2048 bf16 flash 4bit",
		"llama8b lora 1x2048 bf16 flash 4bit checkpointing",
		"llama8b lora 1x16384 bf16 4bit checkpointing packing",
		"qwen30b-a3b lora 1x2048 bf16 4bit checkpointing",
		"gpt2-124m lora 8x512",
		"gpt2-124m lora 8x512 bf16",
		"gpt2-124m full 8x512 bf16",
		"bert-110m full 8x512 bf16",
		"t5-220m lora 8x512 bf16",
		"attention 1x32768 heads=32/8 width=128 window=0",
	},
	"flash": {
		"llama8b lora 1x8192 bf16 flash",
		"llama8b lora 2x4096 bf16 flash chats",
		"llama8b lora 4x2048 bf16 flash shared",
		"attention 1x8192 heads=32/8 width=128 window=0",
		"attention 1x8192 heads=32/8 width=128 window=4096",
		"gemma3 lora 4x2048 bf16 flash shared",
		// These end in a partial tile.
		"attention 1x4100 heads=7/1 width=64 window=0",
		"attention 3x77 heads=5/1 width=40 window=0",
	},
	"machine": {"llama8b full 4x512 bf16 checkpointing 8gpus", "llama70b lora 4x2048 bf16 checkpointing 8gpus"},
}

// options maps the optional words of a case to the recipe keys that they set. runCase handles 8gpus, eval and generate, and
// specOf chats and shared.
var options = map[string][]string{
	"bf16":          {"bf16=true"},
	"flash":         {"flash_attention=true"},
	"4bit":          {"load_in_4bit=true"},
	"8bit":          {"load_in_8bit=true"},
	"checkpointing": {"gradient_checkpointing=true"},
	"packing":       {"sample_packing=true"},
	"dropout":       {"lora.lora_dropout=0.1", "neftune_noise_alpha=5"},
	"kl":            {"kl_weight=1", "kl_texts=1"},
	"classes":       {"task_type=seq_cls", "labels=[no, yes]"},
	"q32":           {"compression=q32"},
	"rank32":        {"lora.r=32"},
	"128lanes":      {"lanes=128"},
	"8lanes":        {"lanes=8"},
	"8gpus":         {},
	"chats":         {},
	"shared":        {},
	"eval":          {},
	"generate":      {},
}

// methodKeys maps a fine-tuning method to the recipe keys that all cases with that method set.
var methodKeys = map[string][]string{
	"lora":   {"lora.r=8", "lora.lora_alpha=16", "lora.lora_dropout=0", "lora.target_modules=all-linear"},
	"prefix": {"prefix.num_virtual_tokens=20", "prefix.prefix_init=random"},
}

// specOf returns the job of a case, whose base model is in the directory base.
func specOf(words []string, base string) (job.Spec, error) {
	if len(words) < 3 || configs[words[0]] == "" {
		return job.Spec{}, fmt.Errorf("case %q: want a model, a method and a size, as in %q", words, sets["short"][0])
	}

	method := words[1]
	rows, length, _ := strings.Cut(words[2], "x")
	changes := []string{"method=" + method, "lanes=1", "micro_batch_size=" + rows, "sequence_len=" + length}
	changes = append(changes, methodKeys[method]...)

	for _, word := range words[3:] {
		keys, ok := options[word]
		if !ok {
			return job.Spec{}, fmt.Errorf("case %q: %s is unknown", words, word)
		}
		changes = append(changes, keys...)
	}

	r, err := recipe.New(base, job.Dataset{Path: "unread.jsonl"}).With(changes...)
	if err != nil {
		return job.Spec{}, err
	}

	spec, _, err := recipe.Resolve(r, recipe.Facts{})
	// The models have no weight files, so their weights must be initialized instead of loaded. Resolve accepts
	// reinit_weights only for full fine-tuning, so the field is set afterwards.
	spec.ReinitWeights = true

	// These are the shapes that a planner chooses for chats whose lengths differ widely, and for those with a long system prompt.
	plan := spec.LanePlan()
	switch {
	case slices.Contains(words, "chats"):
		plan.Longest = plan.Sizes[0]
		plan.Texts = 2*plan.Texts - 1
		spec.Layout = plan
	case slices.Contains(words, "shared"):
		plan.Shared = 3 * spec.SequenceLen / 4
		plan.Sizes[0].Tokens -= (plan.Texts - 1) * plan.Shared
		spec.Layout = plan
	}
	return spec, err
}
