package recipe

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// aliases maps accepted alternative spellings, such as Axolotl's flat ones, to Carillon's keys.
var aliases = map[string]string{
	"adapter":                "method",
	"lora_r":                 "lora.r",
	"lora_alpha":             "lora.lora_alpha",
	"lora_dropout":           "lora.lora_dropout",
	"lora_target_modules":    "lora.target_modules",
	"lora_target_parameters": "lora.target_parameters",
	"lora_model_dir":         "init_from",
	"group_by":               "split_by",

	"lora_modules_to_save": "lora.modules_to_save",
	"peft_use_dora":        "lora.use_dora",
	"peft_use_rslora":      "lora.use_rslora",
	"loraplus_lr_ratio":    "lora.loraplus_lr_ratio",
}

// suggestedKeys maps other trainers' keys to Carillon's, by section. They are rejected with a suggestion.
var suggestedKeys = map[string]map[string]string{
	"": {
		"global_batch_size":        "batch_size",
		"effective_batch_size":     "batch_size",
		"train_batch_size":         "batch_size",
		"num_train_epochs":         "num_epochs",
		"epochs":                   "num_epochs",
		"iters":                    "max_steps",
		"num_steps":                "max_steps",
		"max_seq_length":           "sequence_len",
		"max_seq_len":              "sequence_len",
		"max_sequence_length":      "sequence_len",
		"sequence_length":          "sequence_len",
		"seq_len":                  "sequence_len",
		"seq_length":               "sequence_len",
		"block_size":               "sequence_len",
		"max_length":               "sequence_len",
		"cutoff_len":               "sequence_len",
		"model_max_length":         "sequence_len",
		"lr":                       "learning_rate",
		"learning_rate_scheduler":  "lr_scheduler",
		"lr_scheduler_type":        "lr_scheduler",
		"scheduler":                "lr_scheduler",
		"cosine_min_lr_ratio":      "min_lr_ratio",
		"min_lr_rate":              "min_lr_ratio",
		"warmup":                   "warmup_steps",
		"num_warmup_steps":         "warmup_steps",
		"adam_eps":                 "adam_epsilon",
		"max_norm":                 "max_grad_norm",
		"gradient_clipping":        "max_grad_norm",
		"model_name_or_path":       "base_model",
		"base_model_name_or_path":  "base_model",
		"model":                    "base_model",
		"model_name":               "base_model",
		"model_id":                 "base_model",
		"test_size":                "val_set_size",
		"val_split":                "val_set_size",
		"validation_split":         "val_set_size",
		"val_size":                 "val_set_size",
		"train_on_prompt":          "train_on_inputs",
		"packing":                  "sample_packing",
		"neat_packing":             "sample_packing",
		"task":                     "task_type",
		"label_names":              "labels",
		"neftune_alpha":            "neftune_noise_alpha",
		"masked_lm_prob":           "mlm_probability",
		"max_source_length":        "sequence_len",
		"finetuning_type":          "method",
		"peft_type":                "method",
		"lora_rank":                "lora.r",
		"additional_target":        "lora.modules_to_save",
		"use_dora":                 "lora.use_dora",
		"use_rslora":               "lora.use_rslora",
		"peft_layers_to_transform": "lora.layers_to_transform",
		"adapter_name_or_path":     "init_from",
		"data_seed":                "seed",
		"num_nodes":                "nodes",
		"nnodes":                   "nodes",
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

// KeyFor translates a key of Carillon or of another trainer to Carillon's key, or returns "" for an unknown name.
// If another trainer's key has no counterpart, the error says what to do instead.
func KeyFor(name string) (string, error) {
	if keysByName[name] != nil {
		return name, nil
	}
	if key := cmp.Or(aliases[name], suggestedKeys[""][name]); key != "" {
		return key, nil
	}

	entryKey := cmp.Or(suggestedKeys["datasets"][name], name)
	if key := joinName("datasets", entryKey); keysByName[key] != nil {
		return key, nil
	}

	if f, isForeign := findForeignKey(name); isForeign {
		return "", f.check(name, elided)
	}
	return "", nil
}

// lookUp returns the canonical name of a key or a section: both ("lora", "r") and ("", "lora_r") give "lora.r".
// It returns "" and no error for another trainer's key that can safely be ignored, such as "fp16: false".
func lookUp(section, name, value string) (string, error) {
	// The top level accepts dotted names, such as lora.r.
	if outer, inner := splitName(name); section == "" && methodOf(outer) != "" {
		return lookUp(outer, inner, value)
	}

	full := joinName(section, name)
	isKey := keysByName[full] != nil && keysByName[full].section == section
	isMethodSection := methodOf(full) != ""

	switch {
	case isKey, isMethodSection:
		return full, nil
	case aliases[full] != "":
		return aliases[full], nil
	case suggestedKeys[section][name] != "":
		return "", spellingError(section, name, value)
	}

	// The table of other trainers' keys has wildcard patterns, which may also match a misspelling of one of our keys.
	// So a name within one edit of one of ours is reported as a typo, unless the table lists it literally.
	f, isForeign := findForeignKey(full)
	_, distance := nearestKey(section, name)
	isTypo := distance <= 1 && !slices.Contains(strings.Fields(f.keys), full)
	if isForeign && !isTypo {
		return "", f.check(full, value)
	}
	return "", unknownKeyError(section, name)
}

// spellingError returns the error for a name in suggestedKeys, such as "lr is spelled learning_rate here". If the
// value would be invalid under the right name too, the error also says so.
func spellingError(section, name, value string) error {
	here := suggestedKeys[section][name]
	text := fmt.Sprintf("%s is spelled %s here", joinName(section, name), joinName(section, here))

	if c := keysByName[joinName(section, here)].choices; c != nil && c.problem(value) != "" {
		return fmt.Errorf("%s, and %s", text, c.problem(value))
	}
	if value == elided {
		return errors.New(text)
	}
	return fmt.Errorf("%s: write %s: %s", text, here, value)
}

// unknownKeyError returns the error for a name that is not a key of the given section. If the name is a key of another
// section, the error says where it belongs. Otherwise it suggests a similar key, if there is one.
func unknownKeyError(section, name string) error {
	full := joinName(section, name)

	var sections []string
	for _, other := range Keys() {
		otherSection, otherName := splitName(other)
		if otherName != name {
			continue
		}

		if otherSection == "" {
			return fmt.Errorf("unknown key %q; it belongs at the top level", full)
		}
		sections = append(sections, otherSection)
	}
	if len(sections) > 0 {
		return fmt.Errorf("unknown key %q; it belongs under %s, and its full name is %s.%s",
			full, strings.Join(sections, " or "), sections[0], name)
	}

	nearest, distance := nearestKey(section, name)
	maxTypos := 1 + len(name)/6
	if distance > maxTypos {
		return fmt.Errorf("unknown key %q; leave it out, or look for its feature in docs/reference/recipe.md", full)
	}
	return fmt.Errorf("unknown key %q; the nearest key is %s", full, joinName(section, nearest))
}

// nearestKey returns the key of a section that is most similar to name, and its edit distance.
func nearestKey(section, name string) (nearest string, distance int) {
	var known []string
	for _, other := range Keys() {
		otherSection, otherName := splitName(other)
		switch {
		case otherSection == section:
			known = append(known, otherName)
		case section == "":
			// At the top level, the name of a section such as lora is a candidate too.
			known = append(known, otherSection)
		}
	}
	if section == "" {
		known = append(known, slices.Sorted(maps.Keys(aliases))...)
	}

	nearest = slices.MinFunc(known, func(a, b string) int {
		return levenshtein.ComputeDistance(name, a) - levenshtein.ComputeDistance(name, b)
	})
	return nearest, levenshtein.ComputeDistance(name, nearest)
}
