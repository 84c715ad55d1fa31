package jobs

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"carillon/job"
)

// mark says whether a client may set a key of a recipe. It returns "" if so, and else the reason.
type mark func(job.Spec) string

const namesAPath = "a request cannot name a path of the server"

func allowed(job.Spec) string   { return "" }
func forbidden(job.Spec) string { return namesAPath }

func noPathIf(isSafe func(job.Spec) bool) mark {
	return func(s job.Spec) string {
		if isSafe(s) {
			return ""
		}
		return namesAPath
	}
}

func atMost(limit int, value func(job.Spec) int) mark {
	return func(s job.Spec) string {
		if value(s) <= limit {
			return ""
		}
		return fmt.Sprintf("%d; expected at most %d", value(s), limit)
	}
}

// namedChatTemplate refuses Jinja, which the server itself would run for each chat.
func namedChatTemplate(s job.Spec) string {
	switch {
	case filepath.Ext(s.ChatTemplate) == ".jinja":
		return namesAPath
	case strings.Contains(s.ChatTemplate, "{"):
		return "a request cannot bring its own Jinja; expected the name of a template, such as chatml"
	}
	return ""
}

func hasNoProgramFile(s job.Spec) bool {
	return !slices.ContainsFunc(s.Graders, func(g job.Grader) bool { return g.Program != "" && !strings.HasPrefix(g.Program, "#!") })
}

// maxRepeats is how often a template may have the same column. The server itself fills it for each prediction.
const maxRepeats = 4

func fewRepeats(s job.Spec) string {
	for _, d := range s.Datasets {
		for _, name := range d.Template.Columns() {
			if strings.Count(string(d.Template), "{"+name+"}") > maxRepeats {
				return fmt.Sprintf("it has {%.40s} more than %d times, which is the limit", name, maxRepeats)
			}
		}
	}
	return ""
}

// marks has a mark for each of job.Keys, and a test fails on a key without one. Mark a key as allowed only if no value of it
// reaches beyond its job: to a path, an address, another model, or more processes.
var marks = marksOf([]markedKeys{
	{forbidden, "", "base_model init_from datasets test_datasets output_dir store probes"},
	{forbidden, "datasets.", "path"},
	{noPathIf(func(s job.Spec) bool { return s.Swap == "" || strings.Contains(s.Swap, "\n") }), "", "swap"},
	{namedChatTemplate, "", "chat_template"},
	{fewRepeats, "datasets.", "template"},
	{noPathIf(func(s job.Spec) bool { return slices.Contains([]string{"", "none", "general"}, s.Watch) }), "", "watch"},
	{atMost(8, func(s job.Spec) int { return s.Nodes }), "", "nodes"},
	{atMost(256, func(s job.Spec) int { return s.CPUThreads }), "", "cpu_threads"},
	{allowed, "", `reinit_weights val_set_size split_by split_seed num_folds fold train_share baseline on_bad_row
		dataset_exact_deduplication remove_overlap task_type labels balance balance_by class_weights threshold mask_history source_prefix
		sequence_len length_buckets max_target_length excess_length_strategy truncation_side sample_packing packing_strategy
		train_on_inputs method lora bottleneck prompt prefix ia3 feature init_sha256 unfrozen_parameters layer_lr_decay lanes
		micro_batch_size max_steps num_epochs seed token_dropout mlm_probability neftune_noise_alpha kl_weight kl_texts bf16
		flash_attention load_in_4bit load_in_8bit gradient_checkpointing optimizer learning_rate head_learning_rate lr_scheduler
		warmup_ratio warmup_steps weight_decay adam_beta1 adam_beta2 adam_epsilon max_grad_norm compression algorithm eval_steps
		eval_examples early_stopping_patience load_best_model_at_end max_loss_increase metric_for_best_model watch_points watch_tokens
		watch_limit save_steps save_minutes save_total_limit save_dtype logging_steps min_nodes max_nodes device_kind mixed
		chat_template_kwargs pooling matryoshka_dims loss_type beta rpo_alpha simpo_gamma temperature num_generations
		max_completion_length`},
	{noPathIf(hasNoProgramFile), "", "graders"},
	{allowed, "graders.", "type field pattern ignore_case weight name program"},
	{allowed, "datasets.", `type input output limit weight replay ds_type split name columns header delimiter quotechar
		label_position field encoding sheet field_negative field_system field_messages message_field_role message_field_content
		message_field_training message_field_training_detail roles_to_train field_chosen field_rejected`},
	{allowed, "lora.", `r lora_alpha lora_dropout target_modules exclude_modules layers_to_transform rank_pattern alpha_pattern
		modules_to_save bias use_rslora use_dora loraplus_lr_ratio init_lora_weights`},
	{allowed, "bottleneck.", `architecture reduction_factor bottleneck_size reduction_factors leave_out non_linearity scaling
		learn_scaling ln_before ln_after original_ln_before original_ln_after residual_before_ln cross_adapter init_weights`},
	{allowed, "prompt.", "num_virtual_tokens prompt_tuning_init prompt_tuning_init_text"},
	{allowed, "prefix.", "num_virtual_tokens prefix_projection encoder_hidden_size prefix_init prefix_init_text"},
	{allowed, "ia3.", "target_modules feedforward_modules"},
	{allowed, "feature.", "pooling"},
})

type markedKeys struct {
	mark          mark
	section, keys string
}

func marksOf(groups []markedKeys) map[string]mark {
	all := map[string]mark{}
	for _, g := range groups {
		for key := range strings.FieldsSeq(g.keys) {
			all[g.section+key] = g.mark
		}
	}
	return all
}
