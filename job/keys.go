package job

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// sections maps the name of each group of keys to its keys; "" is the top level.
var sections = func() map[string]map[string][]int {
	all := map[string]map[string][]int{"": fieldIndexes(reflect.TypeFor[Spec]()), "datasets": fieldIndexes(reflect.TypeFor[Dataset]())}
	all["graders"] = fieldIndexes(reflect.TypeFor[Grader]())
	for _, m := range configurable() {
		all[m.section] = fieldIndexes(reflect.TypeOf(m.settings).Elem())
	}
	return all
}()

// isList reports whether a section is a list of entries with its keys.
func isList(section string) bool { return section == "datasets" || section == "graders" }

// Keys returns all keys of a recipe, in order. Those of a section have its name before them: lora.r, datasets.path.
func Keys() (all []string) {
	for section, keys := range sections {
		for key := range keys {
			all = append(all, strings.TrimPrefix(section+"."+key, "."))
		}
	}
	slices.Sort(all)
	return all
}

// fieldIndexes maps recipe keys to the indexes of a struct's fields.
func fieldIndexes(t reflect.Type) map[string][]int {
	fields := map[string][]int{}
	for _, f := range reflect.VisibleFields(t) {
		if key := f.Tag.Get("yaml"); key != "-" && !f.Anonymous {
			fields[key] = f.Index
		}
	}
	return fields
}

// aliases maps other spellings, such as Axolotl's flat ones, to the keys here. They are accepted.
var aliases = map[string]string{
	"adapter":             "method",
	"lora_r":              "lora.r",
	"lora_alpha":          "lora.lora_alpha",
	"lora_dropout":        "lora.lora_dropout",
	"lora_target_modules": "lora.target_modules",
	"lora_model_dir":      "init_from",
	"group_by":            "split_by",

	"lora_modules_to_save": "lora.modules_to_save",
	"peft_use_dora":        "lora.use_dora",
	"peft_use_rslora":      "lora.use_rslora",
	"loraplus_lr_ratio":    "lora.loraplus_lr_ratio",
}

// suggestedKeys maps other trainers' keys to those here, for errors. They are not accepted.
var suggestedKeys = map[string]map[string]string{
	"": {
		"batch_size":                  "micro_batch_size",
		"per_gpu_train_batch_size":    "micro_batch_size",
		"per_device_train_batch_size": "micro_batch_size",
		"train_batch_size":            "micro_batch_size",
		"num_train_epochs":            "num_epochs",
		"epochs":                      "num_epochs",
		"iters":                       "max_steps",
		"num_steps":                   "max_steps",
		"max_seq_length":              "sequence_len",
		"max_seq_len":                 "sequence_len",
		"max_sequence_length":         "sequence_len",
		"sequence_length":             "sequence_len",
		"seq_len":                     "sequence_len",
		"seq_length":                  "sequence_len",
		"block_size":                  "sequence_len",
		"max_length":                  "sequence_len",
		"cutoff_len":                  "sequence_len",
		"model_max_length":            "sequence_len",
		"lr":                          "learning_rate",
		"learning_rate_scheduler":     "lr_scheduler",
		"lr_scheduler_type":           "lr_scheduler",
		"scheduler":                   "lr_scheduler",
		"warmup":                      "warmup_steps",
		"num_warmup_steps":            "warmup_steps",
		"optim":                       "optimizer",
		"adam_eps":                    "adam_epsilon",
		"max_norm":                    "max_grad_norm",
		"gradient_clipping":           "max_grad_norm",
		"model_name_or_path":          "base_model",
		"base_model_name_or_path":     "base_model",
		"model":                       "base_model",
		"dataset":                     "datasets",
		"val_size":                    "val_set_size",
		"train_on_prompt":             "train_on_inputs",
		"packing":                     "sample_packing",
		"neat_packing":                "sample_packing",
		"template":                    "chat_template",
		"task":                        "task_type",
		"label_names":                 "labels",
		"val_dataset":                 "test_datasets",
		"eval_dataset":                "test_datasets",
		"neftune_alpha":               "neftune_noise_alpha",
		"masked_lm_prob":              "mlm_probability",
		"max_source_length":           "sequence_len",
		"finetuning_type":             "method",
		"peft_type":                   "method",
		"lora_rank":                   "lora.r",
		"lora_target":                 "lora.target_modules",
		"data_seed":                   "seed",
		"num_nodes":                   "nodes",
		"nnodes":                      "nodes",
	},
	"lora": {
		"rank": "r", "lora_r": "r", "alpha": "lora_alpha", "dropout": "lora_dropout",
		"lora_target_modules": "target_modules", "lora_target": "target_modules",
	},
	"datasets": {
		"file": "path", "dataset": "path", "format": "type", "formatting": "type",
		"field_role": "message_field_role", "field_content": "message_field_content",
		"text_column": "input", "field_text": "input", "field_text2": "input", "field_prompt": "input",
		"field_instruction": "input", "field_input": "input", "field_source": "input",
		"target_column": "output", "field_label": "output", "field_completion": "output", "field_output": "output",
		"field_target": "output", "field_positive": "output",
	},
}

// resolveKey returns the full key for a name in a section. If skip is true, the key turns off
// a feature that does not exist here, and can be ignored. value is only for errors.
func resolveKey(section, name, value string) (key string, skip bool, err error) {
	if _, ok := sections[section][name]; ok {
		return joinKey(section, name), false, nil
	}
	if key, ok := aliases[name]; ok && section == "" {
		return key, false, nil
	}
	if here, ok := suggestedKeys[section][name]; ok {
		return "", false, fmt.Errorf("%s is spelled %s here: write %[2]s: %[3]s", joinKey(section, name), joinKey(section, here), value)
	}
	if f, ok := ForeignKey(joinKey(section, name)); ok {
		return "", true, f.check(joinKey(section, name), value)
	}
	return "", false, unknownKeyError(section, name)
}

// isOff reports whether value turns a feature off.
func isOff(value string) bool {
	return slices.Contains([]string{"", "~", "null", "false", "no", "none", "0", "[]", "{}"}, strings.ToLower(value))
}

// unknownKeyError names the section that the key belongs to, or the most similar key.
func unknownKeyError(section, name string) error {
	for _, other := range slices.Sorted(maps.Keys(sections)) {
		if _, ok := sections[other][name]; ok {
			return fmt.Errorf("unknown key %q; it belongs %s", joinKey(section, name), describeSection(other))
		}
	}
	known := slices.Sorted(maps.Keys(sections[section]))
	if section == "" {
		known = append(known, slices.Sorted(maps.Keys(aliases))...)
	}
	nearest := slices.MinFunc(known, func(a, b string) int {
		return levenshtein.ComputeDistance(name, a) - levenshtein.ComputeDistance(name, b)
	})
	if levenshtein.ComputeDistance(name, nearest) > 1+len(name)/6 {
		return fmt.Errorf("unknown key %q; leave it out, or look for its feature in docs/reference/recipe.md", joinKey(section, name))
	}
	return fmt.Errorf("unknown key %q; the nearest key is %s", joinKey(section, name), joinKey(section, nearest))
}

func describeSection(section string) string {
	if section == "" {
		return "at the top level"
	}
	return "under " + section
}

func joinKey(section, name string) string {
	if section == "" {
		return name
	}
	return section + "." + name
}

// IsKey reports whether a recipe may have a key, such as lanes or datasets.path, by its own name or an alias.
func IsKey(key string) bool {
	section, name, ok := strings.Cut(key, ".")
	if !ok {
		section, name = "", key
	}
	_, own := sections[section][name]
	return own || aliases[key] != ""
}
