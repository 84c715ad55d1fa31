# The demo: SmolLM2, a small chat model, learns who it is and how to answer, from 80 short
# conversations. `carillon demo` kills one of its nodes, then trains it again without failures, and
# compares the hashes.
base_model: HuggingFaceTB/SmolLM2-135M-Instruct@12fd25f77366fa6b3b4b768ec3050bf629380bac # 272 MB, downloaded once
datasets:
  - path: recipes/data/bell.jsonl
val_set_size: 0 # all examples are for training
chat_template: chatml # without the system message with which SmolLM2 introduces itself
sequence_len: 40 # maximum tokens per example; all are shorter
length_buckets: [40] # one length, so that XLA compiles one program
method: lora
lora:
  r: 16
  lora_alpha: 32 # the update is multiplied by lora_alpha / r
  target_modules: [q_proj, k_proj, v_proj, o_proj, gate_proj, up_proj, down_proj]
  layers_to_transform: [20, 21, 22, 23, 24, 25, 26, 27, 28, 29] # the upper third: nothing below needs a gradient
lanes: 8 # the batch size is lanes x micro_batch_size, on any number of nodes
micro_batch_size: 1
max_steps: 20
learning_rate: 2e-3
warmup_ratio: 0 # there are only 20 steps
lr_scheduler: linear
compression: q12 # gradients are sent in 12 bits
save_steps: 8
seed: 42
watch: none # the demo does not measure forgetting
nodes: 3 # changes the speed, never the bits
output_dir: out/demo
