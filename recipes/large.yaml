# Full fine-tuning of 8 billion parameters on 16 GPUs. docs/cluster/large-models.md says what it needs; it was
# estimated, and has never run. Add your own dataset.
base_model: Qwen/Qwen3-8B
datasets:
  - path: recipes/data/bell.jsonl
method: full
bf16: true
gradient_checkpointing: true # the lanes of a device keep their activations at the same time
packed_lengths: [8192] # pads each lane to four texts of 2,048 tokens, for the estimate; remove it with your own dataset
micro_batch_size: 4
lanes: 128 # eight for each GPU; with fewer, the GPUs wait for the host and the network
num_epochs: 1
learning_rate: 1e-5
save_steps: 0
save_minutes: 10 # a checkpoint takes 98 GB
save_dtype: bfloat16
watch: none
nodes: 2
