package translate

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/job"
)

// rule translates a key with its value.
type rule func(r *recipe, key string, value any)

func as(here string) rule {
	return func(r *recipe, key string, value any) { r.keep(key, here, value, "") }
}

// foreign returns the rule for a key that has no counterpart here, or nil if the key is unknown.
func foreign(key string) rule {
	f, known := job.ForeignKey(key)
	if !known {
		return nil
	}
	return func(r *recipe, key string, value any) {
		switch why := strings.ReplaceAll(f.Why, "%s", fmt.Sprint(value)); {
		case f.Kind == job.NoEffect:
			r.drop(key, why)
		case isOff(value):
			r.drop(key, "it is off")
		default:
			r.miss(key, why)
		}
	}
}

const inFloat32 = "training is in float32; bf16: true is for GPUs"

// common are the keys that mean the same in both.
var common = map[string]rule{
	"gradient_accumulation_steps": func(r *recipe, key string, value any) {
		r.keep(key, "lanes", value, "the batch is lanes x micro_batch_size on any number of machines: multiply lanes by the number of your GPUs")
	},
	"optimizer": func(r *recipe, key string, value any) {
		name := fmt.Sprint(value)
		if !strings.Contains(name, "adamw") {
			r.miss(key, "the optimizer is adamw")
			return
		}
		why := ""
		if strings.Contains(name, "8bit") || strings.Contains(name, "4bit") {
			why = "with moments in 32 bits"
		}
		r.keep(key, "optimizer", "adamw", why)
	},
	"bf16": func(r *recipe, key string, _ any) { r.drop(key, inFloat32) },
	"fp16": func(r *recipe, key string, _ any) { r.drop(key, inFloat32) },
	"lr_scheduler": func(r *recipe, key string, value any) {
		name := map[any]string{"constant_with_warmup": "constant"}[value]
		if name == "" {
			name = fmt.Sprint(value)
		}
		if !slices.Contains([]string{"linear", "cosine", "constant"}, name) {
			r.miss(key, "want linear, cosine or constant; the default is cosine")
			return
		}
		r.keep(key, "lr_scheduler", name, "")
	},
	"chat_template": func(r *recipe, key string, value any) {
		known := []string{"chatml", "qwen2", "llama3", "llama2", "gemma", "mistral", "alpaca", "zephyr"}
		if name := fmt.Sprint(value); slices.Contains(known, name) {
			r.keep(key, "chat_template", name, "")
			return
		}
		r.drop(key, "the base model's own is used")
	},
	"gradient_checkpointing": func(r *recipe, key string, value any) { // also the name of a way to do it
		r.keep(key, key, !isOff(value), "")
	},
}

// axolotlDefaults writes what Axolotl does without a key, where it is not what Carillon does.
func axolotlDefaults(r *recipe) {
	r.assume("val_set_size", "val_set_size", 0)
	r.assume("gradient_accumulation_steps", "lanes", 1)
	r.assume("micro_batch_size", "micro_batch_size", 1)
	if r.from["warmup_steps"] == nil {
		r.assume("warmup_ratio", "warmup_ratio", 0.03)
	}
}

// llamaFactoryDefaults is the same for LLaMA-Factory. Most of its defaults come from transformers.Trainer.
func llamaFactoryDefaults(r *recipe) {
	r.assume("val_size", "val_set_size", 0)
	r.assume("finetuning_type", "method", "lora")
	if rank, ok := r.from["lora_rank"].(int); ok {
		r.assume("lora_alpha", "lora_alpha", 2*rank)
	}
	r.assume("lora_rank", "lora_r", 8)
	r.assume("lora_alpha", "lora_alpha", 16)
	r.assume("gradient_accumulation_steps", "lanes", 1)
	r.assume("per_device_train_batch_size", "micro_batch_size", 8)
	r.assume("cutoff_len", "sequence_len", 2048)
	r.assume("excess_length_strategy", "excess_length_strategy", "truncate")
	r.assume("learning_rate", "learning_rate", 5e-5)
	r.assume("lr_scheduler_type", "lr_scheduler", "linear")
	if r.from["max_steps"] == nil {
		r.assume("num_train_epochs", "num_epochs", 3)
	}
}

// axolotl are the keys of Axolotl (https://docs.axolotl.ai/docs/config-reference.html) that differ.
var axolotl = map[string]rule{
	"adapter": func(r *recipe, key string, value any) {
		if value == "qlora" {
			r.keep(key, "method", "lora", "the base model is not quantized")
			return
		}
		r.keep(key, "method", value, "")
	},
	"lora_target_linear": func(r *recipe, key string, value any) {
		if isOff(value) {
			r.drop(key, "it is off")
			return
		}
		r.keep(key, "lora_target_modules", "all-linear", "")
	},
	"lora_target_modules": func(r *recipe, key string, value any) {
		if !isOff(r.from["lora_target_linear"]) {
			r.drop(key, "lora_target_linear has them all")
			return
		}
		r.keep(key, key, value, "")
	},
	"datasets":      datasets,
	"test_datasets": datasets,
	"special_tokens": func(r *recipe, key string, value any) {
		tokens, _ := value.(map[string]any)
		if _, pads := tokens["pad_token"]; len(tokens) == 0 || pads && len(tokens) == 1 {
			r.drop(key, "padding is masked by its place, so any token will do")
			return
		}
		r.miss(key, "change the tokens in the base model's tokenizer_config.json")
	},
	"chat_template_jinja": as("chat_template"), "revision_of_model": func(r *recipe, key string, value any) {
		r.keep(key, "base_model", fmt.Sprintf("%v@%v", r.from["base_model"], value), "")
	},
}

// datasetTypes are Axolotl's types of data sets, by their first word.
var datasetTypes = map[string]string{"alpaca": "alpaca", "chat_template": "messages", "sharegpt": "sharegpt", "completion": "completion", "text": "completion", "input_output": "input_output"}

// datasets translates lists of data sets.
func datasets(r *recipe, key string, value any) {
	list, _ := value.([]any)
	var all []any
	var notes []string
	for _, item := range list {
		from, _ := item.(map[string]any)
		to := map[string]any{}
		for name, v := range from {
			switch name {
			case "type":
				word, _, _ := strings.Cut(fmt.Sprint(v), ".")
				if kind := datasetTypes[word]; kind != "" {
					to["type"] = kind
				} else {
					notes = append(notes, fmt.Sprintf("type %s: it is guessed from the records", short(v)))
				}
			case "message_property_mappings":
				fields, _ := v.(map[string]any)
				for _, part := range []string{"role", "content"} {
					if field := fields[part]; field != nil && field != part {
						to["message_field_"+part] = field
					}
				}
			case "train_on_split":
				to["split"] = v
			case "field":
				to["field_text"] = v
			case "split":
				name, slice, _ := strings.Cut(fmt.Sprint(v), "[")
				if to["split"] = name; slice != "" {
					notes = append(notes, fmt.Sprintf("split %v: all of %s is used", v, name))
				}
			case "revision":
				to["path"] = fmt.Sprintf("%v@%v", from["path"], v)
			case "path":
				if to["path"] == nil {
					to["path"] = v
				}
			case "roles", "chat_template", "drop_system_message", "conversation", "shards", "trust_remote_code":
				notes = append(notes, name+" has no effect")
			case "train_on_eos", "train_on_eot":
				notes = append(notes, name+": the end of each learned turn is learned")
			default:
				if !job.IsKey("datasets." + name) {
					notes = append(notes, name+" is unknown here")
					continue
				}
				to[name] = v
			}
		}
		if files, ok := to["data_files"]; ok {
			to["path"] = files
			delete(to, "data_files")
		}
		all = append(all, to)
	}
	slices.Sort(notes)
	r.keep(key, key, all, strings.Join(notes, "; "))
}

// llamaFactory are the keys of LLaMA-Factory (https://github.com/hiyouga/LLaMA-Factory, examples/README.md) that differ.
var llamaFactory = map[string]rule{
	"model_name_or_path": as("base_model"), "finetuning_type": func(r *recipe, key string, value any) {
		if value == "freeze" {
			r.miss(key, "want method: full with unfrozen_parameters")
			return
		}
		r.keep(key, "method", value, "")
	},
	"lora_rank": as("lora_r"), "adapter_name_or_path": as("init_from"), "cutoff_len": as("sequence_len"), "per_device_train_batch_size": as("micro_batch_size"), "num_train_epochs": as("num_epochs"),
	"val_size": as("val_set_size"), "packing": as("sample_packing"), "neat_packing": as("sample_packing"), "neftune_noise_alpha": as("neftune_noise_alpha"), "train_on_prompt": as("train_on_inputs"),
	"lora_target": func(r *recipe, key string, value any) {
		if value == "all" {
			value = "all-linear"
		} else if names := strings.Split(fmt.Sprint(value), ","); len(names) > 1 {
			value = names
		}
		r.keep(key, "lora_target_modules", value, "")
	},
	"lr_scheduler_type": func(r *recipe, key string, value any) { common["lr_scheduler"](r, key, value) },
	"optim":             func(r *recipe, key string, value any) { common["optimizer"](r, key, value) },
	"template": func(r *recipe, key string, value any) {
		if value == "qwen" {
			value = "chatml"
		}
		common["chat_template"](r, key, value)
	},
	"stage": func(r *recipe, key string, value any) {
		if value != "sft" && value != "pt" {
			r.miss(key, "want supervised fine-tuning, stage: sft")
			return
		}
		r.drop(key, "supervised fine-tuning is all that there is")
	},
	"dataset": listed("datasets"), "eval_dataset": listed("test_datasets"), "dataset_dir": func(r *recipe, key string, _ any) { r.drop(key, "the data sets have their paths") },
	"mask_history": as("mask_history"),
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// listed translates names of LLaMA-Factory's dataset_info.json to their files.
func listed(here string) rule {
	return func(r *recipe, key string, value any) {
		dir, _ := r.from["dataset_dir"].(string)
		if dir == "" {
			dir = "data"
		}
		if !filepath.IsAbs(dir) {
			if beside := filepath.Join(r.folder, dir); exists(beside) || !exists(dir) { // LLaMA-Factory itself looks in the working directory
				dir = beside
			}
		}
		var known map[string]struct {
			File       string            `json:"file_name"`
			Hub        string            `json:"hf_hub_url"`
			Formatting string            `json:"formatting"`
			Split      string            `json:"split"`
			Subset     string            `json:"subset"`
			Samples    int               `json:"num_samples"`
			Columns    map[string]string `json:"columns"`
			Tags       map[string]string `json:"tags"`
		}
		text, err := os.ReadFile(filepath.Join(dir, "dataset_info.json"))
		if err == nil {
			err = json.Unmarshal(text, &known)
		}
		var all []any
		why := ""
		for _, name := range strings.Split(fmt.Sprint(value), ",") {
			d, ok := known[strings.TrimSpace(name)]
			if err != nil || !ok {
				all, why = append(all, map[string]any{"path": strings.TrimSpace(name)}), fmt.Sprintf("%s does not list it: set path to its file", filepath.Join(dir, "dataset_info.json"))
				continue
			}
			to := map[string]any{"path": filepath.Join(dir, d.File), "type": map[string]string{"": "instruction", "alpaca": "instruction", "sharegpt": "sharegpt"}[d.Formatting]}
			if d.Hub != "" {
				to["path"] = d.Hub
			}
			if d.Split != "" {
				to["split"] = d.Split
			}
			if d.Subset != "" {
				to["name"] = d.Subset
			}
			if d.Samples != 0 {
				why = fmt.Sprintf("num_samples of %s: all examples are used", name)
			}
			for column, field := range map[string]string{"prompt": "field_instruction", "query": "field_input", "response": "field_output", "system": "field_system", "messages": "field_messages"} {
				if d.Columns[column] != "" {
					to[field] = d.Columns[column]
				}
			}
			for tag, field := range map[string]string{"role_tag": "message_field_role", "content_tag": "message_field_content"} {
				if d.Tags[tag] != "" {
					to[field] = d.Tags[tag]
				}
			}
			all = append(all, to)
		}
		r.keep(key, here, all, why)
	}
}
