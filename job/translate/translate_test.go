package translate

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"go.yaml.in/yaml/v4"

	"carillon/internal/jinja"
	"carillon/job"
)

const info = `{
	"plain": {"file_name": "plain.json"},
	"talks": {"file_name": "talks.json", "formatting": "sharegpt", "columns": {"messages": "turns", "tools": "tools"}, "tags": {"role_tag": "who", "content_tag": "says", "user_tag": "user"}},
	"web": {"hf_hub_url": "me/web", "ms_hub_url": "me/web", "subset": "en", "split": "test", "columns": {"prompt": "body"}},
	"turns": {"file_name": "turns.json", "columns": {"history": "history"}},
	"unnamed": {"file_name": "turns.json"},
	"past": {"file_name": "a.json", "columns": {"history": "past"}},
	"kto": {"file_name": "a.json", "formatting": "sharegpt", "columns": {"kto_tag": "label"}},
	"pairs": {"file_name": "a.json", "ranking": true},
	"pictures": {"file_name": "a.json", "columns": {"images": "images"}},
	"drawn": {"file_name": "a.json", "num_samples": 5},
	"swapped": {"file_name": "a.json", "formatting": "sharegpt", "tags": {"user_tag": "gpt"}},
	"lines": {"file_name": "a.txt", "columns": {"prompt": "text"}},
	"script": {"script_url": "a"}
}`

// inMemory has the records of some files, and a base model whose end of text is </s>.
type inMemory struct{}

func (inMemory) Survey(d job.Dataset, s *Survey) {
	for _, record := range map[string][]values{
		"data/plain.json": {{"instruction": "a", "input": "b", "output": "c", "history": []any{}}},
		"data/turns.json": {{"instruction": "a", "output": "b"}, {"instruction": "a", "output": "b", "history": []any{"c"}}},
		"all.json":        {{"instruction": "a", "output": "b", "system": "c"}},
		"some.json":       {{"instruction": "a", "output": "b"}, {"instruction": "a", "output": "b", "system": "c"}},
	}[d.Path] {
		s.Add(record)
	}
}

func (inMemory) SpecialToken(_, role string) (string, error) {
	return map[string]string{"eos_token": "</s>"}[role], nil
}

func (inMemory) QueryValueModules(string) ([]string, error) { return []string{"qkv_proj"}, nil }

// inProject changes to a folder with LLaMA-Factory's data.
func inProject(t testing.TB) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.CopyFS(dir, fstest.MapFS{
		"data/dataset_info.json":  {Data: []byte(info)},
		"other/dataset_info.json": {Data: []byte(info)},
		"b.jsonl":                 {},
	}); err != nil {
		t.Fatal(err)
	}
}

func parse(t testing.TB, text string) (all values) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &all); err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	return all
}

// The smallest recipes. Keys in the tests replace theirs.
const (
	ax = "{base_model: b, datasets: [{path: a, type: chat_template}]}"
	lf = "{model_name_or_path: b, dataset: plain}"
)

func imported(t testing.TB, from values) (result string, notes []Note, err error) {
	t.Helper()
	text, err := yaml.Marshal(from)
	if err != nil {
		t.Fatal(err)
	}
	text, notes, err = Recipe("r.yaml", text, inMemory{})
	return string(text), notes, err
}

func with(t testing.TB, recipe, keys string) values {
	all := parse(t, recipe)
	for name, value := range parse(t, "{"+keys+"}") {
		all[name] = value
	}
	return all
}

func TestMeaningIsKept(t *testing.T) {
	inProject(t)
	for _, tt := range []struct{ recipe, keys, want string }{ // null: the result lacks the key
		{
			ax, "", "method: full, num_epochs: 1, lanes: 1, micro_batch_size: 1, val_set_size: 0, warmup_ratio: 0.03, sequence_len: " +
				"512, lora: null, datasets: [{path: a, type: messages}]",
		},
		{ax, "revision_of_model: v1, lora_r: 4", "base_model: b@v1, lora: null"},
		{
			ax, "num_epochs: 2, max_steps: 10000, eval_steps: 0.25",
			"max_steps: 10000, num_epochs: null, eval_steps: 2500, warmup_ratio: 0.01",
		},
		{
			lf, "dataset: 'plain,plain', mix_strategy: interleave_over, interleave_probs: '0.75,0.25'",
			"datasets: [{path: data/plain.json, type: instruction, weight: 0.75}, {path: data/plain.json, type: " +
				"instruction, weight: 0.25}]",
		},
		{ax, "num_epochs: 2, max_steps: -1", "max_steps: null, num_epochs: 2"},
		{ax, "warmup_steps: 0.1", "warmup_ratio: 0.1, warmup_steps: null"},
		{ax, "warmup_steps: 5, warmup_ratio: 0.1", "warmup_ratio: null, warmup_steps: 5"},
		{ax, "lr_scheduler: constant, warmup_steps: 5", "warmup_ratio: 0, warmup_steps: null"},
		{
			ax, "lr_scheduler: constant_with_warmup, warmup_steps: 5, optimizer: paged_adamw_8bit",
			"lr_scheduler: constant, warmup_steps: 5, optimizer: adamw",
		},
		{ax, "batch_size: 8, micro_batch_size: 2", "lanes: 4"},
		{ax, "early_stopping_patience: 2, val_set_size: 0.1", "load_best_model_at_end: true"},
		{ax, "eval_steps: 5, save_steps: 10, val_set_size: 0.1", "load_best_model_at_end: true"},
		{ax, "eval_steps: 4, save_steps: 10, val_set_size: 0.1", "load_best_model_at_end: null"},
		{
			ax, "adapter: qlora, lora_r: 4, lora_target_linear: true, lora_target_modules: '.*_proj'",
			"method: lora, load_in_4bit: true, lora: {r: 4, target_modules: all-linear}",
		},
		{lf, "quantization_bit: '8', quantization_method: bnb", "load_in_8bit: true"},
		{
			ax, "adapter: lora, lora_target_linear: true, lora_target_modules: [embed_tokens]",
			"lora: {target_modules: [all-linear, embed_tokens]}",
		},
		{ax, "adapter: lora", "lora: {target_modules: [qkv_proj]}"},
		{ax, "adapter: lora, lora_target_modules: '.*_proj'", "lora: {target_modules: '.*_proj'}"},
		{ax, "adapter: lora, lora_model_dir: old, lora_r: 4", "init_from: old, lora: null"},
		{
			ax, "datasets: [{path: me/a, revision: v1, split: 'train[:1%]', type: completion, field: body}]",
			"datasets: [{path: me/a@v1, split: 'train[:1%]', type: completion, field_text: body}]",
		},
		{
			ax, "datasets: [{path: data, data_files: [data/a, data/b], type: alpaca}], chat_template: phi_3",
			"datasets: [{path: data/a, type: alpaca}, {path: data/b, type: alpaca}], chat_template: null",
		},
		{
			ax, "datasets: [{path: a, type: chat_template, chat_template: llama3, message_property_mappings: {role: who}, roles: {user: " +
				"[human]}}], chat_template: chatml",
			"chat_template: llama3, datasets: [{path: a, type: messages, message_field_role: who}]",
		},
		{ax, "chat_template: jinja, chat_template_jinja: '{{ messages }}'", "chat_template: '{{ messages }}'"},
		{ax, "chat_template_kwargs: {enable_thinking: false}", "chat_template_kwargs: {enable_thinking: false}"},
		{ax, "datasets: [{path: a, type: alpaca}], chat_template_kwargs: {a: 1}", "chat_template_kwargs: null"},
		{lf, "model_name_or_path: Qwen3, template: qwen3, enable_thinking: false", "chat_template_kwargs: {enable_thinking: false}"},
		{lf, "template: llama3, enable_thinking: false", "chat_template_kwargs: null"},
		{ax, "base_model: Qwen/Qwen3-0.6B, chat_template: qwen3", "chat_template: null"},
		{
			ax, "datasets: [{path: a, type: {field_instruction: q, field_output: r}}]",
			"datasets: [{path: a, type: prompt_completion, template: '{q} ', output: r}]",
		},
		{
			ax, "datasets: [{path: a, type: {field_instruction: input, field_input: instruction, system_prompt: " +
				"'Say {x}.', system_format: '<{system}>', format: '{{{instruction}}} {input}:'}}]",
			"datasets: [{path: a, type: prompt_completion, template: '<Say {{x}}.>{{{input}}} {instruction}:', output: output}]",
		},
		{
			ax, "datasets: [{path: data/plain.json, type: {field_system: system, system_prompt: 'S '}}]",
			"datasets: [{path: data/plain.json, type: prompt_completion, template: 'S {instruction} ', output: output}]",
		},
		{
			ax, "datasets: [{path: all.json, type: {system_prompt: S}}]",
			"datasets: [{path: all.json, type: prompt_completion, template: '{system}{instruction} ', output: output}]",
		},
		{
			ax, "test_datasets: [{path: b.jsonl, split: test}, {path: b.jsonl, split: 'test[:5]'}]",
			"test_datasets: [{path: b.jsonl}, {path: b.jsonl, split: 'train[:5]'}]",
		},
		{
			ax, "special_tokens: {eos_token: </s>}, datasets: [{path: a, type: sharegpt, conversation: chatml}]",
			"special_tokens: null, datasets: [{path: a, type: sharegpt}]",
		},

		{
			lf, "", "method: lora, lora: {r: 8, lora_alpha: 16}, lanes: 1, micro_batch_size: 8, sequence_len: " +
				"2048, excess_length_strategy: truncate, learning_rate: 0.00005, " +
				"lr_scheduler: linear, num_epochs: 3, warmup_ratio: 0, datasets: [{path: data/plain.json, type: instruction}]",
		},
		{lf, "lora_rank: 16, use_dora: true, use_rslora: true, additional_target: embed_tokens, lora_target: 'q_proj, v_proj'",
			"lora: {r: 16, lora_alpha: 32, use_dora: true, use_rslora: true, modules_to_save: [embed_tokens], target_modules: " +
				"[q_proj, v_proj]}"},
		{
			lf, "dataset: 'turns, talks', eval_dataset: plain, max_samples: 9",
			"test_datasets: [{path: data/plain.json, type: instruction, split: 'train[:9]'}], datasets: [{path: data/turns.json, type: " +
				"instruction, split: 'train[:9]'}, " +
				"{path: data/talks.json, type: sharegpt, field_messages: turns, message_field_role: who, message_field_content: " +
				"says, split: 'train[:9]'}]",
		},
		{
			lf, "stage: pt, dataset: web, template: llama3",
			"datasets: [{path: me/web, name: en, split: test, type: completion, field_text: body}], chat_template: " +
				"null, sample_packing: true, packing_strategy: wrapped",
		},
		{ax, "chat_template: gemma3, freeze_mm_modules: true, cls_model_config: Gemma3TextConfig", "chat_template: gemma"},
		{ax, "base_model: google/gemma-4-E2B-it, chat_template: gemma4, gemma4_hybrid_attn_impl: true", "chat_template: null"},
		{ax, "base_model: Qwen/Qwen3.5-9B, chat_template: qwen3_5, unfrozen_parameters: [lm_head]", "unfrozen_parameters: [lm_head]"},
		{lf, "template: qwen3_5_nothink, freeze_vision_tower: true", "chat_template: chatml"},
		{lf, "packing: false, neat_packing: true, template: qwen3_nothink", "sample_packing: true, chat_template: chatml"},
	} {
		result, _, err := imported(t, with(t, tt.recipe, tt.keys))
		if err == nil {
			_, err = job.Parse("result", []byte(result))
		}
		if err != nil {
			t.Errorf("%s: %v", tt.keys, err)
			continue
		}
		for name, want := range parse(t, "{"+tt.want+"}") {
			if got := parse(t, result)[name]; !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %s is %v; want %v", tt.keys, name, got, want)
			}
		}
	}
}

func TestAnotherMeaningIsRefused(t *testing.T) {
	inProject(t)
	for _, tt := range []struct{ recipe, keys, key string }{
		{ax, "rl: dpo", "rl"},
		{lf, "dataset: 'plain,plain', mix_strategy: interleave_over, interleave_probs: 1", "interleave_probs"},
		{ax, "reward_model: true", "reward_model"},
		{ax, "processor_type: AutoProcessor", "processor_type"},
		{ax, "plugins: [axolotl.integrations.liger.LigerPlugin, axolotl.integrations.kd.KDPlugin]", "plugins"},
		{ax, "label_smoothing_factor: 0.1", "label_smoothing_factor"},
		{ax, "base_model: google/gemma-4-E2B, chat_template: gemma4", "chat_template"},
		{ax, "base_model: Qwen/Qwen3.5-9B, chat_template: qwen3", "chat_template"},
		{ax, "adapter: lora, unfrozen_parameters: [lm_head]", "unfrozen_parameters"},
		{ax, "tokenizer_use_mistral_common: true", "tokenizer_use_mistral_common"},
		{ax, "new_key: 3", "new_key"},
		{ax, "lanes: 2, gradient_accumulation_steps: 4", "lanes"},
		{ax, "special_tokens: {pad_token: a, eos_token: b}", "special_tokens.eos_token"},
		{ax, "chat_template: qwen3", "chat_template"},
		{ax, "resume_from_checkpoint: out/checkpoint-5", "resume_from_checkpoint"},
		{ax, "test_datasets: [{path: a, type: chat_template, chat_template: llama3}]", "test_datasets[0].chat_template"},
		{ax, "datasets: [{path: a, type: 'alpaca:chat'}]", "datasets[0].type"},
		{ax, "datasets: [{path: a, type: {format: '{question}'}}]", "datasets[0].type"},
		{
			ax, "datasets: [{path: a, type: {format: '{instruction}: {input}', no_input_format: '{instruction}'}}]",
			"datasets[0].type.no_input_format",
		},
		{ax, "datasets: [{path: a}, {path: a, drop_system_message: true}]", "datasets[1].drop_system_message"},
		{ax, "datasets: [{path: a, train_on_eos: last}]", "datasets[0].train_on_eos"},
		{ax, "datasets: [{path: a, shards: 10}]", "datasets[0].shards"},
		{ax, "datasets: [{path: a, split: train+test}]", "datasets[0].split"},
		{ax, "datasets: [{path: me/a, data_files: a.json}]", "datasets[0].data_files"},
		{ax, "datasets: [{path: data, data_files: [a, b], split: 'train[:5]'}]", "datasets[0].data_files"},
		{ax, "datasets: [{path: a.txt, type: completion}]", "datasets[0].path"},
		{ax, "datasets: [{path: text, data_files: a, type: completion}]", "datasets[0].path"},
		{ax, "datasets: [{path: some.json, type: alpaca}]", "datasets[0].path"},
		{ax, "datasets: [{path: some.json, type: {field_system: system}}]", "datasets[0].type"},
		{ax, "datasets: [{path: a, type: sharegpt, conversation: vicuna_v1.1}]", "datasets[0].type"},
		{lf, "stage: pt, dataset: lines", "dataset[lines].file_name"},
		{lf, "dataset: talks, template: qwen", "dataset[talks].columns.tools"},
		{lf, "stage: kto", "stage"},
		{lf, "finetuning_type: freeze", "finetuning_type"},
		{lf, "template: qwen2_vl", "template"},
		{lf, "use_dft_loss: true", "use_dft_loss"},
		{lf, "dataset: nowhere", "dataset"},
		{lf, "dataset: kto", "dataset[kto].columns.kto_tag"},
		{lf, "dataset: pairs", "dataset[pairs].ranking"},
		{lf, "dataset: pictures", "dataset[pictures].columns.images"},
		{lf, "dataset: past", "dataset[past].columns.history"},
		{lf, "dataset: unnamed", "dataset[unnamed].file_name"},
		{lf, "dataset: drawn", "dataset[drawn].num_samples"},
		{lf, "dataset: swapped", "dataset[swapped].tags.user_tag"},
		{lf, "dataset: script", "dataset[script].script_url"},
	} {
		result, _, err := imported(t, with(t, tt.recipe, tt.keys))
		if result != "" || err == nil || !strings.Contains(err.Error(), ": "+tt.key+": ") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: error %v; want one, about %s", tt.keys, err, tt.key)
		}
	}
}

func TestErrors(t *testing.T) {
	for text, want := range map[string]string{
		"": "no key base_model", "a: [": "not YAML", "- a": "not YAML",
		"model_name_or_path: b":                                "expected a recipe for training",
		"{model: b, train_dataset: a}":                         "format v1",
		"base_model: b\ndatasets:\n  - path: a\n    shards: 2": "r.yaml:4: datasets[0].shards: 2; use a slice",
	} {
		if _, _, err := Recipe("r.yaml", []byte(text), inMemory{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v; want %q", text, err, want)
		}
	}
}

func TestTemplatesThatAreWrittenOut(t *testing.T) {
	inProject(t)
	talk := []any{
		jinja.Dict{{Key: "role", Value: "user"}, {Key: "content", Value: "Q"}},
		jinja.Dict{{Key: "role", Value: "assistant"}, {Key: "content", Value: "A"}},
	}
	for name, want := range map[string]string{
		"default": "Human: Q</s>\nAssistant:A</s>\n",
		"zephyr":  "<|system|>\nYou are Zephyr, a helpful assistant.</s><|user|>\nQ</s><|assistant|>\nA</s>",
		"qwen": "<|im_start|>system\nYou are Qwen, created by Alibaba Cloud. You are a helpful assistant.<|im_end|>\n" +
			"<|im_start|>user\nQ<|im_end|>\n<|im_start|>assistant\nA<|im_end|>\n",
	} {
		result, _, _ := imported(t, with(t, lf, "template: "+name))
		template, err := jinja.Parse(fmt.Sprint(parse(t, result)["chat_template"]))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := template.Render(map[string]any{"messages": talk, "eos_token": "</s>"}); got != want {
			t.Errorf("%s: %q, %v; want %q", name, got, err, want)
		}
	}
}
