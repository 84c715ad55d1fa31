package recipe

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// foreignKey describes keys of Axolotl, LLaMA-Factory, TRL or transformers that Carillon does not have, and what to
// tell a user who writes one in a recipe. Keys that merely have a different name in Carillon are in suggestedKeys.
type foreignKey struct {
	kind   foreignKind
	keys   string // space-separated key names, in which * matches any characters
	advice string // the message, in which %s stands for the key's value
}

type foreignKind int

// The kinds of other trainers' keys. A key of the first three kinds is accepted if its value turns the feature
// off, as in "fp16: false".
const (
	noEffect    foreignKind = iota // the key would not change the result, so a recipe may have it
	unsupported                    // Carillon lacks the feature
	switchedOn                     // Carillon turns the feature on with a different key
	different                      // Carillon configures the same thing with a different key
	alwaysOn                       // Carillon's behavior is fixed, and cannot be turned off
)

// foreignKeys is searched in order, and the first match wins: "dpo_beta" must come before "dpo_*".
var foreignKeys = []foreignKey{
	// The objective
	{different, "stage", "the task follows from the data; for dpo or rm write task_type: dpo or reward; ppo and kto are not supported"},
	{different, "rl pref_loss", "write task_type: dpo, simpo, orpo or grpo; other preference losses are not supported"},
	{different, "rl_beta dpo_beta pref_beta orpo_alpha", "write beta: %s"},
	{different, "pref_ftx", "write rpo_alpha: %s"},
	{switchedOn, "reward_model", "write task_type: reward"},
	{different, "trl", "write num_generations, max_completion_length, temperature and graders at the top level"},
	{different, "reward_funcs", "write graders"},
	{switchedOn, "mlm", "write task_type: masked_lm"},
	{different, "label_smoothing", "for a classifier, write label_smoothing_factor: %s"},
	{different, "num_labels", "the labels follow from the data; to choose their order, write labels"},
	{different, "assistant_only_loss completion_only_loss", "only answers have a loss, unless you write train_on_inputs: true"},
	{
		unsupported,
		"kto_* ppo_* dpo_* ebft diffusion process_reward_model center_rewards_coefficient use_*_loss use_eaft eaft_* asft_* " +
			"whole_word_mask ref_model* num_iterations",
		"Carillon lacks this objective",
	},
	{noEffect, "vllm vllm_* use_vllm", "the nodes sample their own answers"},

	// The model
	{different, "revision model_revision revision_of_model", "write base_model: USER/NAME@%s"},
	{different, "quantization_bit", "write load_in_%sbit: true, for 4 or 8 bits"},
	{
		different, "torch_dtype dtype",
		"the key bf16 sets the precision of training; write save_dtype for the weights that method full exports",
	},
	{switchedOn, "pure_bf16 bfloat16 mixed_precision", "write bf16: true; the trained parameters stay in float32"},
	{different, "activation_checkpointing disable_gradient_checkpointing", "write gradient_checkpointing: true or false"},
	{unsupported, "fp16 float16 fp8 fp8_*", "training uses bf16 where the device supports it, and otherwise float32"},
	{
		unsupported,
		"gptq gptq_* qat quantization_method quantization_type double_quantization bnb_* use_bnb_* model_quantization_config* " +
			"nvfp4_* llmcompressor use_onebitllms",
		"the only quantization is that of load_in_4bit (NF4) and load_in_8bit, of a regular checkpoint",
	},
	{different, "add_tokens", "write tokens, with a list"},
	{different, "add_special_tokens", "write special_tokens: {additional_special_tokens: LIST}"},
	{different, "eos_token pad_token", "write it under special_tokens, as in special_tokens: {eos_token: TEXT}"},
	{unsupported, "resize_vocab resize_token_embeddings_to_32x", "the embeddings grow by just the rows that new tokens need"},
	{
		unsupported,
		"processor_type image_* video_* audio_* media_dir freeze_vision_tower freeze_multi_modal_projector freeze_language_model " +
			"freeze_mm_modules",
		"Carillon trains only on text",
	},
	{
		unsupported,
		"*moe* *_experts experts_implementation expert_*",
		"there is one implementation of experts, and no expert parallelism; lora.target_parameters trains them",
	},
	{
		unsupported,
		"model_config overrides_of_model_config base_model_config tokenizer_config rope_scaling tokenizer_use_mistral_common " +
			"tokenizer_legacy mixture_of_depths use_llama_pro",
		"the model and its tokenizer are used as their files describe them",
	},
	{
		noEffect,
		"model_type tokenizer_type tokenizer_use_fast use_fast_tokenizer cls_model_config is_*_derived_model",
		"it is read from the base model's files",
	},
	{noEffect, "trust_remote_code datasets.trust_remote_code", "a model's own code is never run"},

	// The method
	{different, "peft_trainable_token_indices", "new tokens are trained anyway; for others, write lora.trainable_token_indices"},
	{different, "lora_target", "write lora.target_modules, with module names; all is all-linear, the default"},
	{different, "peft_config lora_config", "write method: lora, and its keys under lora, as in lora: {r: 16}"},
	{different, "use_peft", "write method: lora, or method: full"},
	{switchedOn, "full_finetune", "write method: full"},
	{switchedOn, "lora_target_linear", "write lora_target_modules: all-linear, which is the default"},
	{
		different, "freeze_trainable_* freeze_extra_modules",
		"write method: full, and the patterns of the trained names in unfrozen_parameters",
	},
	{
		unsupported,
		"peft pissa_* oft_* relora* lisa_* jagged_restart_* lora_fan_in_fan_out s2_attention lora.lora_bias lora.layers_pattern " +
			"lora.layer_replication",
		"Carillon lacks this method or option",
	},

	// Batches and the optimizer
	{different, "training_args training_arguments sft_config", "write its keys at the top level"},
	{
		different, "gradient_accumulation_steps",
		"write batch_size, the global batch on any number of nodes: %s x micro_batch_size x your number of devices",
	},
	{
		different, "per_device_train_batch_size per_gpu_train_batch_size",
		"write batch_size, the global batch on any number of nodes: %s x your accumulation steps x your number of devices",
	},
	{switchedOn, "auto_find_batch_size", "the batch size changes the result; write batch_size yourself"},
	{alwaysOn, "optimizer optim", "the optimizer is always AdamW, in float32"},
	{
		unsupported, "use_galore use_apollo use_badam use_adam_mini use_muon galore_* apollo_* badam_* optim_* torchdistx_path",
		"the optimizer is AdamW",
	},
	{
		different, "lr_scheduler_kwargs eta_min min_lr",
		"write min_lr_ratio, num_decay_steps and decay_type at the top level",
	},
	{
		unsupported, "cosine_constant_lr_ratio lr_quadratic_warmup lr_groups embedding_lr*",
		"the schedules lack this option, and there is one learning rate",
	},
	{alwaysOn, "average_tokens_across_devices", "the loss is always averaged over all tokens of a step"},
	{noEffect, "dataloader_drop_last", "batches continue into the next epoch, so none is dropped"},
	{noEffect, "pad_to_sequence_len group_by_length", "batches are padded to the next of length_buckets"},

	// The data
	{different, "dataset_name pretraining_dataset train_file train_dataset data_path", "write datasets: [{path: %s}]"},
	{different, "dataset_mixture dataset_mixer", "write datasets: a list with a path for each, and a weight if you like"},
	{different, "dataset", "write datasets: [{path: FILE}], with a file or a name on the Hub for each of %s"},
	{different, "eval_dataset val_dataset", "write test_datasets: [{path: FILE}], with a file or a name on the Hub for each of %s"},
	{different, "validation_file val_file eval_file test_file", "write test_datasets: [{path: %s}]"},
	{different, "template", "leave it out to use the base model's own chat template, or write chat_template"},
	{different, "dataset_dir", "write each file's path under datasets"},
	{different, "dataset_config", "write name: %s under datasets"},
	{different, "dataset_train_split dataset_splits", "write split under datasets"},
	{different, "dataset_test_split", "write test_datasets, with split: %s"},
	{different, "dataset_text_field", "write input: %s under datasets"},
	{different, "max_samples", "write split: train[:%s] under datasets"},
	{different, "interleave_probs mix_strategy", "write weight under each of datasets"},
	{different, "roles_to_train", "write it under datasets"},
	{different, "enable_thinking", "write chat_template_kwargs: {enable_thinking: %s}"},
	{
		different, "chat_template_jinja chat_template_path",
		"write the template to a file whose name ends in .jinja, and chat_template: its path",
	},
	{different, "datasets.chat_template", "write it at the top level"},
	{different, "default_system system system_prompt", "write default_system_message"},
	{different, "max_prompt_length max_packed_sequence_len", "sequence_len is the only limit of an example's length"},
	{different, "datasets.data_files", "write the files as path, which may have * and ?"},
	{different, "datasets.revision", "write path: USER/NAME@%s"},
	{different, "datasets.message_property_mappings", "write message_field_role and message_field_content"},
	{different, "datasets.shards datasets.shards_idx datasets.train_on_split", "write split, such as train[:10%]"},
	{
		unsupported,
		"streaming streaming_* buffer_size curriculum_sampling min_sample_len datasets.drop_system_message " +
			"datasets.field_thinking datasets.template_thinking_key datasets.field_tools",
		"Carillon lacks this option for data",
	},
	{alwaysOn, "shuffle_merged_datasets", "examples are always shuffled"},
	{alwaysOn, "eval_sample_packing eval_packing", "sample_packing packs validation examples too"},
	{alwaysOn, "train_on_eos train_on_eot datasets.train_on_eos datasets.train_on_eot", "the end of an answer always has a loss"},
	{noEffect, "eot_tokens", "the chat template shows where a turn ends"},
	{noEffect, "line_by_line", "with task_type: masked_lm each text is always its own example"},
	{switchedOn, "tokenized_path skip_prepare_dataset dataset_kwargs", "tokenized data is a dataset with the column input_ids"},
	{
		noEffect, "dataset_prepared_path overwrite_cache cache_dir push_dataset_to_hub",
		"tokenized data is kept with the checkpoints",
	},
	{noEffect, "dataset_processes dataset_num_proc preprocessing_* dataloader_*", "all cores are used"},
	{noEffect, "remove_unused_columns", "every column is used, or reported as unused"},
	{
		noEffect,
		"sample_packing_eff_est sample_packing_*_size sample_packing_sequentially sample_packing_mp_start_method " +
			"pretrain_multipack_attn use_packed_sequences total_num_tokens",
		"packing_strategy is the only option of packing",
	},

	// Evaluations, checkpoints and logs
	{different, "evals_per_epoch eval_strategy evaluation_strategy do_eval", "write eval_steps, a number of steps, or val_set_size: 0"},
	{noEffect, "saves_per_epoch save_strategy", "save_steps says how often a checkpoint is saved"},
	{different, "early_stopping_steps", "write early_stopping_patience: %s"},
	{unsupported, "early_stopping_min_delta", "any lower loss counts as better"},
	{noEffect, "per_device_eval_batch_size eval_batch_size", "evaluation takes micro_batch_size examples at a time"},
	{switchedOn, "use_mlflow mlflow_*", "write report_to: mlflow, and set the variables MLFLOW_TRACKING_URI and MLFLOW_EXPERIMENT_NAME"},
	{
		noEffect, "wandb use_wandb wandb_* use_swanlab swanlab_* use_comet comet_* trackio_* use_otel_metrics otel_*",
		"the trackers are TensorBoard and, with report_to: mlflow, MLflow",
	},
	{noEffect, "run_name", "trackers name a run after its output_dir"},
	{noEffect, "plot_loss log_level logging_* use_tensorboard", "every run writes metrics.jsonl, a report, and events for TensorBoard"},
	{
		noEffect, "eval_table_size eval_max_new_tokens eval_causal_lm_metrics do_causal_lm_eval predict_with_generate compute_accuracy",
		"the result is scored after training",
	},
	{noEffect, "loss_watchdog_*", "a warning says when the loss rises"},
	{noEffect, "hub hub_* push_to_hub", "publishing is a separate step, after training"},
	{alwaysOn, "do_train", "training, predicting and previewing are separate commands"},
	{noEffect, "do_predict debug export_*", "training, predicting, previewing and exporting are separate commands"},
	{
		unsupported, "resume_from_checkpoint auto_resume_from_checkpoints ignore_data_skip",
		"a job is resumed on request, from the newest checkpoint in its store",
	},
	{
		noEffect, "overwrite_output_dir save_only_model save_safetensors save_first_step",
		"checkpoints are never overwritten, and the result is separate from them",
	},

	// Kernels, memory and machines
	{switchedOn, "flash_attn", "leave it out: flash attention is the default where it works, and flash_attention: true requires it"},
	{noEffect, "attn_implementation", "flash attention is the default where it works; the key flash_attention overrides that"},
	{different, "num_processes", "write nodes: %s"},
	{
		noEffect,
		"tf32 torch_compile* flash_attn* flash_optimum *_attention flex_attn_* *_attn_impl *liger* *_kernel " +
			"*kernels *_fusion cut_cross_entropy chunked_cross_entropy tiled_mlp use_unsloth* use_kt kt_*",
		"XLA chooses how to compute",
	},
	{unsupported, "plugins", "there are none; those for faster kernels are not needed"},
	{noEffect, "gradient_checkpointing_kwargs use_reentrant_gc recompute_granularity", "gradient_checkpointing has no options"},
	{
		noEffect, "activation_offloading low_cpu_mem_usage device_map max_memory gpu_memory_limit experimental_skip_move_to_device",
		"what does not fit into a device's memory is offloaded",
	},
	{
		noEffect,
		"deepspeed fsdp fsdp_* dp_*_size *_parallel_size sequence_parallel use_distributed_optimizer overlap_* accelerator_config " +
			"use_ray ray_*",
		"every node has the full model; the key nodes, or a cluster, adds machines",
	},
	{noEffect, "ddp ddp_* local_rank", "machines may leave and join, and need no numbers"},
	{
		noEffect, "hf_use_auth_token hf_hub_token base_model_ignore_patterns",
		"only the needed files are downloaded, with HF_TOKEN if it is set",
	},
	{unsupported, "lora_task_type greater_is_better", "it follows from the task, or from the metric"},
	{noEffect, "strict", "unknown keys are always errors"},
	{noEffect, "full_determinism", "every job is deterministic"},
}

// findForeignKey looks up another trainer's key, such as deepspeed or lora.lora_bias.
func findForeignKey(name string) (foreignKey, bool) {
	section, _ := splitName(name)

	for _, f := range foreignKeys {
		for pattern := range strings.FieldsSeq(f.keys) {
			patternSection, _ := splitName(pattern)
			if matches, _ := path.Match(pattern, name); matches && patternSection == section {
				return f, true
			}
		}
	}
	return foreignKey{}, false
}

// check returns an error that tells the user what to write instead. It returns nil if the value is blank, or
// only turns off a feature.
func (f foreignKey) check(name, value string) error {
	isOff := slices.Contains([]string{"false", "no", "none", "0"}, strings.ToLower(value))
	mayBeOff := f.kind != different && f.kind != alwaysOn

	switch {
	case isBlank(value), isOff && mayBeOff:
		return nil
	case isDefaultValue(name, value):
		return defaultValueError(name, value)
	case f.kind == different, f.kind == switchedOn:
		return fmt.Errorf("%s is not a key here: %s", name, strings.ReplaceAll(f.advice, "%s", value))
	case f.kind == alwaysOn:
		return fmt.Errorf("%s is not a key here: %s; leave it out", name, f.advice)
	case f.kind == noEffect:
		return &noEffectError{key: name, text: fmt.Sprintf("%s has no effect here: %s; leave it out", name, f.advice)}
	}
	return fmt.Errorf("%s is not supported: %s; leave it out", name, f.advice)
}

// noEffectError is the error for a key that changes nothing. A recipe's file may have such keys, because it may have been written for
// another trainer. Only a user who sets one by hand gets the error.
type noEffectError struct{ key, text string }

func (e *noEffectError) Error() string { return e.text }

// defaultValues lists, by key, the values with which other trainers ask for what Carillon does without that key.
var defaultValues = map[string]string{
	"bf16":                          "auto",
	"max_steps":                     "-1",
	"chat_template":                 "tokenizer_default",
	"loss_type":                     "sigmoid",
	"optimizer":                     "adamw adamw_torch adamw_torch_fused",
	"optim":                         "adamw adamw_torch adamw_torch_fused",
	"lora_target":                   "all",
	"lora_target_linear":            "true",
	"do_train":                      "true",
	"shuffle_merged_datasets":       "true",
	"average_tokens_across_devices": "true",
}

// changesDefault names, for some keys of defaultValues, a key beside which Carillon's default is another.
var changesDefault = map[string]string{
	"lora_target":        "lora.target_modules",
	"lora_target_linear": "lora.target_modules",
	"chat_template":      "init_from",
}

func defaultValueError(name, value string) error {
	return &noEffectError{key: name, text: fmt.Sprintf("%s: %s; that is the default, so leave it out", name, value)}
}

func isDefaultValue(name, value string) bool {
	return slices.Contains(strings.Fields(defaultValues[name]), strings.ToLower(value))
}

// isBlank reports whether a key was written without a value.
func isBlank(value string) bool { return slices.Contains([]string{"", "~", "null", "[]", "{}"}, value) }

// foreignValues holds the advice for values that only other trainers accept, by key and value.
var foreignValues = map[string]map[string]string{
	"method": {
		"sft":  "the task follows from the data, and the method says which weights are trained: write lora or full",
		"dpo":  "that is a task: write task_type: dpo, with method lora or full",
		"orpo": "that is a task: write task_type: orpo, with method lora or full",
		"grpo": "that is a task: write task_type: grpo, with method lora or full",
	},
}
