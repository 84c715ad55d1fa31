# The small demo: trains a LoRA adapter that writes the first sentence of a doc comment for a
# Go declaration, in three minutes on two cores. `carillon demo --small` kills one of its nodes,
# then trains it again without failures, and compares the hashes.
base_model: demo/base # a small GPT that knows a little Go
datasets:
  - path: recipes/data/comments.jsonl # Carillon's own declarations, as prompt and completion
val_set_size: 128 # validation examples, on which the loss is computed
sequence_len: 64 # maximum tokens per example; about one in seven is longer
excess_length_strategy: drop # skip longer ones
method: lora
lora:
  r: 8
  lora_alpha: 16 # the update is multiplied by lora_alpha / r
  lora_dropout: 0
  target_modules: [c_attn, c_proj, c_fc] # all linear layers (attention and MLP both have a c_proj)
lanes: 8 # the batch size is lanes x micro_batch_size, on any number of nodes
micro_batch_size: 2
max_steps: 160
learning_rate: 2e-3
lr_scheduler: linear
warmup_steps: 10
weight_decay: 0
compression: q12 # gradients are sent in 12 bits
save_steps: 40
seed: 42
watch: none # the demo does not measure forgetting
nodes: 3 # changes the speed, never the bits
output_dir: out/demo # checkpoints are in out/demo/store
