package job

import (
	"fmt"
	"slices"
	"strings"
)

// Foreign says what Carillon does instead of another trainer's key. Recipes and imports both use it.
type Foreign struct {
	Kind ForeignKind
	Why  string
	keys string // separated by spaces
}

// ForeignKind says how much is lost without a key.
type ForeignKind int

// The kinds of other trainers' keys.
const (
	NoEffect    ForeignKind = iota // the result is the same without it
	Unsupported                    // its feature is missing
	Different                      // another key does its work
)

var foreignKeys = []Foreign{
	{
		Different, "the batch size is lanes x micro_batch_size on any number of nodes; write lanes: %s times your number of devices",
		"gradient_accumulation_steps",
	},
	{
		Different, "the global batch is lanes x micro_batch_size; write lanes: %s and micro_batch_size: 1",
		"global_batch_size effective_batch_size",
	},
	{Different, "the batch size changes the result; write micro_batch_size yourself", "auto_find_batch_size"},
	{Different, "write lora_target_modules: all-linear", "lora_target_linear"},
	{Different, "write eval_steps, a number of steps", "evals_per_epoch"},
	{Different, "write save_steps, a number of steps", "saves_per_epoch"},
	{Different, "write the template to a file whose name ends in .jinja, and chat_template: its path", "chat_template_jinja"},
	{Different, "write it under datasets", "roles_to_train"},
	{Different, "write split: train[:%s] under datasets", "max_samples"},
	{Different, "write weight under each of datasets", "interleave_probs"},
	{Different, "write nodes: %s", "num_processes"},
	{Different, "training uses float32; write save_dtype for the type of the weights that method full exports", "torch_dtype"},
	{Different, "write load_in_%sbit: true, for 4 or 8 bits", "quantization_bit"},
	{Different, "write task_type: masked_lm", "mlm"},

	{NoEffect, "eval_steps, a number of steps, decides", "eval_strategy evaluation_strategy do_eval"},
	{NoEffect, "save_steps, a number of steps, decides", "save_strategy"},
	{NoEffect, "evaluation takes micro_batch_size examples at a time", "per_device_eval_batch_size eval_batch_size"},
	{
		NoEffect, "XLA chooses how to compute",
		"tf32 torch_compile flash_attn flash_optimum xformers_attention sdp_attention attn_implementation enable_liger_kernel " +
			"use_unsloth plugins",
	},
	{NoEffect, "every node has the full model; the key nodes, or a cluster, adds machines", "deepspeed fsdp fsdp_config"},
	{NoEffect, "machines may leave and join, and need no numbers", "ddp_timeout local_rank"},
	{
		NoEffect, "it is read from the base model's files",
		"model_type tokenizer_type tokenizer_config base_model_config is_llama_derived_model is_mistral_derived_model",
	},
	{NoEffect, "a model's own code is never run", "trust_remote_code"},
	{NoEffect, "unknown keys are always errors", "strict"},
	{NoEffect, "every job is deterministic", "full_determinism"},
	{
		NoEffect, "every run writes metrics.jsonl, a report, and files for TensorBoard, which W&B can import",
		"report_to plot_loss eval_table_size wandb_project wandb_entity wandb_watch wandb_name wandb_log_model",
	},
	{NoEffect, "publishing is a separate step, after training", "hub hub_model_id hub_strategy push_to_hub"},
	{NoEffect, "training, predicting and previewing are separate commands", "do_train do_predict debug"},
	{
		NoEffect, "a job is resumed on request, from the newest checkpoint in its store",
		"resume_from_checkpoint auto_resume_from_checkpoints ignore_data_skip",
	},
	{NoEffect, "checkpoints are never overwritten, and the result is separate from them", "overwrite_output_dir save_only_model"},
	{NoEffect, "tokenized data is kept with the checkpoints", "dataset_prepared_path overwrite_cache"},
	{NoEffect, "all cores are used", "dataset_processes preprocessing_num_workers dataloader_num_workers"},
	{NoEffect, "batches are padded to the next of length_buckets", "pad_to_sequence_len group_by_length"},
	{NoEffect, "batches continue into the next epoch, so none is dropped", "dataloader_drop_last"},
	{NoEffect, "examples are always shuffled", "shuffle_merged_datasets"},
	{NoEffect, "sample_packing packs validation examples too", "eval_sample_packing"},
	{NoEffect, "the end of an answer always has a loss", "train_on_eos"},
	{NoEffect, "the loss is always averaged over all tokens of a step", "average_tokens_across_devices"},
	{NoEffect, "with task_type: masked_lm each text is always its own example", "line_by_line"},
	{NoEffect, "gradient_checkpointing has no options", "gradient_checkpointing_kwargs"},
	{NoEffect, "a warning says when the loss rises", "loss_watchdog_threshold loss_watchdog_patience"},

	{Unsupported, "training is in float32; bf16: true is for GPUs", "fp16"},
	{
		Unsupported, "Carillon lacks this feature",
		"s2_attention lora_fan_in_fan_out label_smoothing label_smoothing_factor cosine_min_lr_ratio lr_groups whole_word_mask " +
			"special_tokens tokens early_stopping_min_delta lora.lora_bias lora.layers_pattern lora.layer_replication " +
			"lora.target_parameters " +
			"lora.trainable_token_indices datasets.data_files datasets.revision datasets.message_property_mappings",
	},
}

// ForeignKey looks up another trainer's key, such as deepspeed or lora.lora_bias. A %s in Why stands for its value.
func ForeignKey(key string) (Foreign, bool) {
	for _, f := range foreignKeys {
		if slices.Contains(strings.Fields(f.keys), key) {
			return f, true
		}
	}
	return Foreign{}, false
}

// check returns the error for the key in a recipe. A key that only switches its feature off is accepted.
func (f Foreign) check(key, value string) error {
	switch {
	case f.Kind == Different:
		return fmt.Errorf("%s is not a key here: %s", key, strings.ReplaceAll(f.Why, "%s", value))
	case isOff(value):
		return nil
	case f.Kind == NoEffect:
		return fmt.Errorf("%s has no effect here: %s; leave it out", key, f.Why)
	}
	return fmt.Errorf("%s is not supported: %s; leave it out", key, f.Why)
}
