package translate

import (
	"path"
	"slices"
	"strings"
)

// row says what becomes of some keys.
type row struct {
	of   program
	keys string // separated by spaces; * stands for any letters
	rule rule
}

func (r row) has(p program, key string) bool {
	return r.of&p != 0 && slices.ContainsFunc(strings.Fields(r.keys), func(pattern string) bool {
		ok, _ := path.Match(pattern, key) // a test checks the patterns
		return ok
	})
}

const (
	supervised = "only supervised fine-tuning and pretraining are converted, not preferences or rewards: " +
		"see docs/guides/preferences.md and docs/guides/reinforcement.md"
	textOnly = "only text is supported, not images, audio or video"
)

// table has the keys that do not simply mean the same here. The first row with a key counts. Keys that recipes refuse
// with advice are in job.ForeignKey. Keys that begin with "dataset." are those of an entry in dataset_info.json.
//
// Sources: https://docs.axolotl.ai/docs/config-reference.html, and src/llamafactory/hparams and data/README.md in
// https://github.com/hiyouga/LLaMA-Factory.
var table []row // set in init, because rules look up rules

func init() {
	table = []row{
		// The objective
		{axolotl, "rl reward_model process_reward_model datasets.field_chosen datasets.field_rejected", refuse(supervised)},
		{llamaFactory, "stage", stage},
		{llamaFactory, "do_train", only(true, "without it nothing is trained")},
		{llamaFactory, "use_*_loss", refuse("the loss is always the cross-entropy; remove the key to train with that")},
		{axolotl, "plugins", plugins},
		{both, "rl_beta trl orpo_alpha dpo_* kto_* pref_* ppo_* vllm", noEffect("it is only for preferences and rewards")},
		{axolotl, "processor_type", refuse(textOnly)},
		{
			both, "image_*_pixels video_* audio_sampling_rate media_dir freeze_vision_tower freeze_multi_modal_projector freeze_mm_modules",
			noEffect("it is only for images, audio and video"),
		},

		// The model
		{axolotl, "base_model", baseModel("revision_of_model")},
		{llamaFactory, "model_name_or_path", baseModel("model_revision")},
		{both, "revision_of_model model_revision", partOf("base_model")},
		{axolotl, "tokenizer_config base_model_config", sameAsBase},
		{axolotl, "cls_model_config", noEffect("config.json says what the model is")},
		{axolotl, "resize_token_embeddings_to_32x", miss("the embeddings keep their size")},
		{
			axolotl, "tokenizer_use_mistral_common",
			refuse("mistral-common is not used; remove the key to use the base model's chat template, which may add a system message"),
		},
		{axolotl, "special_tokens", open},
		{
			axolotl, "special_tokens.pad_token special_tokens.unk_token",
			noEffect("padding is masked by its position, and the tokenizer knows its unknown token"),
		},
		{axolotl, "special_tokens.*_token", ifOn(specialToken)},
		{
			both, "special_tokens.* tokens add_tokens add_special_tokens",
			refuse("the tokens are those of the base model; remove the key if they are the same, " +
				"or else change the base model's tokenizer"),
		},
		{axolotl, "load_in_4bit", ifOn(quantized(4))},
		{axolotl, "load_in_8bit", ifOn(quantized(8))},
		{llamaFactory, "quantization_bit", ifOn(quantizationBit)},
		{llamaFactory, "quantization_method quantization_type", quantizer},
		{axolotl, "bnb_config_kwargs", open},
		{axolotl, "bnb_config_kwargs.bnb_4bit_quant_type", quantizer},
		{
			both, "double_quantization bnb_config_kwargs.*",
			noEffect("the scales of a quantized base stay float32, and bf16 says how it multiplies"),
		},
		{axolotl, "gptq", miss("GPTQ's files are not read; name the unquantized model, with load_in_4bit")},
		{both, "resume_from_checkpoint", resumed},

		// The method
		{axolotl, "adapter", ifOn(adapter)},
		{
			llamaFactory, "finetuning_type",
			oneOf("method", map[string]string{"lora": "lora", "full": "full"},
				"the method is not supported (to freeze layers, add unfrozen_parameters to full)"),
		},
		{axolotl, "lora_model_dir", ifOn(as("init_from"))},
		{llamaFactory, "adapter_name_or_path", ifOn(earlierAdapter)},
		{both, "lora_r lora_rank", ofLoRA(as("lora.r"))},
		{both, "lora_alpha", ofLoRA(as("lora.lora_alpha"))},
		{both, "lora_dropout", ofLoRA(as("lora.lora_dropout"))},
		{both, "peft_use_dora use_dora", ofLoRA(as("lora.use_dora"))},
		{both, "peft_use_rslora use_rslora", ofLoRA(as("lora.use_rslora"))},
		{both, "loraplus_lr_ratio", loraPlus},
		{both, "lora_modules_to_save additional_target", ofLoRA(ifOn(asNames("lora.modules_to_save")))},
		{axolotl, "peft_layers_to_transform", ofLoRA(as("lora.layers_to_transform"))},
		{axolotl, "lora_target_linear", ofLoRA(ifOn(linearTargets))},
		{axolotl, "lora_target_modules", ofLoRA(ifOn(listedTargets))},
		{llamaFactory, "lora_target", ofLoRA(loraTarget)},
		{axolotl, "lora_target_parameters", refuse("LoRA applies only to modules, and mixtures of experts are not supported")},
		{axolotl, "unfrozen_parameters", ifOn(unfrozen)},
		{llamaFactory, "pissa_init", miss("LoRA starts from random values")},
		{axolotl, "qat", miss("quantization-aware training is not supported")},
		{axolotl, "lisa_n_layers relora", miss("the same weights are trained in all steps")},

		// Steps and the optimizer
		{both, "gradient_accumulation_steps", lanes},
		{axolotl, "batch_size", unless("gradient_accumulation_steps", batchSize)},
		{llamaFactory, "per_device_train_batch_size", as("micro_batch_size")},
		{both, "max_steps", maxSteps},
		{both, "num_epochs num_train_epochs", epochs},
		{both, "warmup_steps", ofWarmup(warmupSteps)},
		{both, "warmup_ratio", ofWarmup(warmupRatio)},
		{both, "lr_scheduler lr_scheduler_type", scheduler},
		{
			both, "cosine_min_lr_ratio cosine_constant_lr_ratio lr_quadratic_warmup lr_scheduler_kwargs eta_min jagged_restart_steps",
			miss("the schedules have no options"),
		},
		{both, "embedding_lr embedding_lr_scale lr_groups", miss("there is one learning rate")},
		{both, "optimizer optim", optimizer},
		{llamaFactory, "use_galore use_apollo use_badam use_adam_mini use_muon", miss("the optimizer is AdamW")},
		{both, "eval_steps save_steps logging_steps", interval},
		{both, "early_stopping_patience early_stopping_steps", ifOn(as("early_stopping_patience"))},
		{both, "gradient_checkpointing", func(k key) Note { return k.keep(k.name, !isOff(k.value), "") }}, // or the name of a way to do it

		// Examples
		{llamaFactory, "cutoff_len", as("sequence_len")},
		{llamaFactory, "val_size", as("val_set_size")},
		{llamaFactory, "train_on_prompt", as("train_on_inputs")},
		{llamaFactory, "mask_history", notInPretraining(as("mask_history"))},
		{llamaFactory, "neat_packing", ifOn(as("sample_packing"))},
		{llamaFactory, "packing", unless("neat_packing", packing)},
		{llamaFactory, "max_samples", ifOn(partOf("datasets[0].split"))},
		{llamaFactory, "mix_strategy", mixStrategy},
		{llamaFactory, "interleave_probs", interleaveProbs},
		{
			axolotl, "datasets.weight datasets.replay",
			refuse("the key may have another meaning there; remove it, and set it in the imported recipe"),
		},
		{llamaFactory, "enable_thinking", notInPretraining(enableThinking)},
		{axolotl, "chat_template_kwargs", ifOn(axolotlKwargs)},
		{llamaFactory, "ignore_pad_token_for_loss", only(true, "padding has no loss")},
		{
			axolotl, "excess_length_strategy",
			oneOf("excess_length_strategy", map[string]string{"drop": "drop", "truncate": "truncate", "raise": "error"},
				"the strategy is unknown"),
		},
		{
			axolotl, "train_on_eos train_on_eot datasets.train_on_eos datasets.train_on_eot",
			only("turn", "the end of a turn has a loss if the turn does"),
		},
		{axolotl, "eot_tokens", noEffect("the chat template shows where a turn ends")},
		{axolotl, "chat_template chat_template_jinja datasets.chat_template datasets.chat_template_jinja", axolotlTemplate},
		{llamaFactory, "template", notInPretraining(func(k key) Note { return k.keepTemplate(k.text()) })},
		{
			both, "default_system default_system_message",
			refuse("put the system message in the data, or in your own chat template"),
		},

		// Axolotl's datasets
		{axolotl, "datasets test_datasets", ifOn(datasets)},
		{axolotl, "pretraining_dataset", refuse("data is not streamed; list it under datasets, with type: completion")},
		{axolotl, "datasets.path", datasetPath},
		{axolotl, "datasets.revision", partOf("path")},
		{axolotl, "datasets.data_files", ifOn(dataFiles)},
		{axolotl, "datasets.split datasets.train_on_split", split},
		{axolotl, "datasets.shards datasets.shards_idx", refuse(`use a slice instead, such as split: "train[:10%]"`)},
		{axolotl, "datasets.type", datasetType},
		{axolotl, "datasets.conversation", conversation},
		{axolotl, "datasets.type.field_output", as("output")},
		{axolotl, "datasets.type.field_instruction datasets.type.field_input datasets.type.field_system datasets.type.system_prompt " +
			"datasets.type.system_format datasets.type.format datasets.type.no_input_format", promptPart},
		{axolotl, "datasets.field", as("field_text")},
		{axolotl, "datasets.message_property_mappings datasets.roles", open},
		{axolotl, "datasets.message_property_mappings.role", as("message_field_role")},
		{axolotl, "datasets.message_property_mappings.content", as("message_field_content")},
		{
			axolotl, "datasets.message_property_mappings.*",
			func(k key) Note { return only(k.name, "only role and content can have other names")(k) },
		},
		{axolotl, "datasets.roles.*", func(k key) Note { return role(k.name)(k) }},
		{axolotl, "datasets.field_tools", only("tools", "the field of the tools has a fixed name")},
		{
			axolotl, "datasets.field_thinking datasets.template_thinking_key",
			only("reasoning_content", "the fields of a message reach the chat template under their own names"),
		},
		{axolotl, "datasets.drop_system_message", refuse("system messages are always used; remove them from the data, and remove the key")},
		{axolotl, "datasets.trust_remote_code datasets.preprocess_shards", noEffect("it is only about how the data is loaded")},

		// LLaMA-Factory's datasets
		{llamaFactory, "dataset", listed("datasets")},
		{llamaFactory, "eval_dataset", ifOn(listed("test_datasets"))},
		{llamaFactory, "dataset_dir", partOf("datasets")},
		{llamaFactory, "dataset.file_name", unless("hf_hub_url", fileName)},
		{llamaFactory, "dataset.hf_hub_url", func(k key) Note { return k.keepPath(k.value, k.unnamedColumns()) }},
		{llamaFactory, "dataset.ms_hub_url dataset.om_hub_url dataset.script_url dataset.cloud_file_name dataset.folder", otherSource},
		{llamaFactory, "dataset.subset", as("name")},
		{llamaFactory, "dataset.split", split},
		{
			llamaFactory, "dataset.num_samples",
			refuse("records are not drawn at random or repeated; set max_samples in the recipe, which takes the first ones"),
		},
		{llamaFactory, "dataset.formatting", formatting},
		{llamaFactory, "dataset.ranking dataset.columns.chosen dataset.columns.rejected dataset.columns.kto_tag", refuse(supervised)},
		{llamaFactory, "dataset.columns.images dataset.columns.videos dataset.columns.audios", refuse(textOnly)},
		{llamaFactory, "dataset.columns dataset.tags", open},
		{llamaFactory, "dataset.columns.prompt", column(map[string]string{"instruction": "field_instruction", "completion": "field_text"})},
		{llamaFactory, "dataset.columns.query", column(map[string]string{"instruction": "field_input"})},
		{llamaFactory, "dataset.columns.response", column(map[string]string{"instruction": "field_output"})},
		{
			llamaFactory, "dataset.columns.system",
			column(map[string]string{"instruction": "field_system", "sharegpt": "field_system", "messages": "field_system"}),
		},
		{llamaFactory, "dataset.columns.messages", column(map[string]string{"sharegpt": "field_messages", "messages": "field_messages"})},
		{llamaFactory, "dataset.columns.history", ifOn(fixedColumn)},
		{llamaFactory, "dataset.columns.tools", ifOn(notInPretraining(toolsColumn))},
		{llamaFactory, "dataset.tags.role_tag", as("message_field_role")},
		{llamaFactory, "dataset.tags.content_tag", as("message_field_content")},
		{llamaFactory, "dataset.tags.user_tag", role("user")},
		{llamaFactory, "dataset.tags.assistant_tag dataset.tags.function_tag", role("assistant")},
		{llamaFactory, "dataset.tags.observation_tag", role("tool")},
		{llamaFactory, "dataset.tags.system_tag", role("system")},

		// Nothing that a model learns depends on these.
		{
			both, "bf16 fp16 bfloat16 float16 pure_bf16 fp8 fp8_* torch_dtype mixed_precision upcast_*",
			noEffect("training is in float32; bf16: true is for GPUs"),
		},
		{axolotl, "flash_attention", noEffect("it is off here; on an NVIDIA GPU, set it together with bf16")},
		{
			both, "liger_* lora_*_kernel flash_attn_* *_attention use_*kernels use_scattermoe use_sonicmoe experts_implementation " +
				"fused_attn_kernel gemma4_hybrid_attn_impl cut_cross_entropy " +
				"chunked_cross_entropy tiled_mlp torch_compile_* flex_attn_* *_fusion use_kt kt_*", noEffect("XLA chooses how to compute"),
		},
		{
			both, "activation_offloading disable_gradient_checkpointing use_reentrant_gc use_unsloth_gc low_cpu_mem_usage device_map " +
				"max_memory gpu_memory_limit " +
				"experimental_skip_move_to_device qlora_sharded_model_loading", noEffect("it only saves memory"),
		},
		{
			both, "fsdp_* ddp ddp_* dp_*_size *_parallel_size sequence_parallel accelerator_config use_ray ray_* " +
				"use_distributed_optimizer overlap_*", noEffect("every node has the full model"),
		},
		{
			both, "wandb_* use_wandb swanlab_* use_swanlab mlflow_* use_mlflow comet_* use_comet otel_* use_otel_metrics " +
				"use_tensorboard run_name logging_dir " +
				"include_*tokens* eval_max_new_tokens eval_causal_lm_metrics do_causal_lm_eval predict_with_generate compute_accuracy",
			noEffect("it is only about logs and reports"),
		},
		{
			both, "evals_per_epoch saves_per_epoch save_first_step save_safetensors eval_on_each_dataset",
			noEffect("eval_steps and save_steps decide"),
		},
		{
			both, "remove_unused_columns skip_prepare_dataset dataset_num_proc dataloader_* preprocessing_batch_size tokenized_path " +
				"cache_dir streaming buffer_size " +
				"sample_packing_* tokenizer_use_fast use_fast_tokenizer hf_use_auth_token hf_hub_token base_model_ignore_patterns",
			noEffect("it is only about how files are loaded"),
		},
		{both, "quantize_moe_experts gptq_* galore_* apollo_* badam_* pissa_* " +
			"lisa_* relora_* jagged_restart_*", noEffect("it is an option of a missing feature")},
	}
}
