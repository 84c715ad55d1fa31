# Every key of a recipe, none at its default.
base_model: models/gpt2
datasets:
  - path: d.jsonl
    type: prompt_completion
  - path: more.csv
    type: classification
    ds_type: tsv
    columns: [words, kind]
    input: words
    output: kind
test_datasets: [{path: test.jsonl}]
val_set_size: 0.05
split_by: author
num_folds: 0
fold: 0
train_share: 0
swap: ""
probes: ""
baseline: rule
on_bad_row: skip
dataset_exact_deduplication: true
remove_overlap: true
task_type: seq_cls
labels: [bad, good]
balance: weights
balance_by: ""
class_weights: [1, 2.5]
threshold: 0.3
chat_template: chatml
default_system_message: Be brief.
chat_template_kwargs: {enable_thinking: false}
mask_history: true
source_prefix: "say: "
sequence_len: 256
max_target_length: 0
sample_packing: false
packing_strategy: bfd
length_buckets: [64, 256]
excess_length_strategy: truncate
truncation_side: ""
train_on_inputs: false
method: lora
lora:
  r: 4
  lora_alpha: 16
  lora_dropout: 0.05
  target_modules: [c_attn, c_proj]
  exclude_modules: [h.0.mlp.c_proj]
  layers_to_transform: [0, 1]
  rank_pattern: {c_proj: 2}
  alpha_pattern: {c_proj: 3.5}
  modules_to_save: [lm_head]
  trainable_token_indices: {embed_tokens: [7]}
  bias: lora_only
  use_rslora: true
  use_dora: true
  loraplus_lr_ratio: 16
  init_lora_weights: gaussian
layer_lr_decay: 1
batch_size: 32
lanes: 16
micro_batch_size: 2
max_steps: 200
seed: 9223372036854775808
token_dropout: 0.1
mlm_probability: 0
neftune_noise_alpha: 5
kl_weight: 0
watch: old.csv
watch_points: 5
watch_tokens: 900
watch_limit: 0.2
bf16: true
flash_attention: true
load_in_4bit: true
load_in_8bit: false
gradient_checkpointing: true
learning_rate: 2e-4
head_learning_rate: 2e-3
token_learning_rate: 4e-3
lr_scheduler: linear
warmup_ratio: 0.03
weight_decay: 0.01
adam_beta1: 0.8
adam_beta2: 0.95
adam_epsilon: 1e-6
max_grad_norm: 0.5
compression: q16
algorithm: ring
eval_steps: 50
eval_examples: 128
early_stopping_patience: 0
load_best_model_at_end: false
# max_loss_increase: only for tasks that are judged by their loss
label_smoothing_factor: 0.3
metric_for_best_model: macro_f1
save_steps: 25
save_minutes: 2.5
save_total_limit: 2
save_dtype: float32
resume_from_checkpoint: ""
logging_steps: 10
report_to: [mlflow]
output_dir: out
store: store
nodes: 3
min_nodes: 2
max_nodes: 4
device_kind: A10G
mixed: true
cpu_threads: 2
tokens: [<dose>]
special_tokens: {eos_token: <end>}
