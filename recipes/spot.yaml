# The job of docs/guides/large-job.md, with a small model in place of a large one.
base_model: HuggingFaceTB/SmolLM2-135M-Instruct
datasets:
  - path: recipes/data/chats.jsonl
method: lora
max_steps: 30
learning_rate: 1e-3
lr_scheduler: warmup_stable_decay # the steps before the decay do not depend on max_steps, so a fork can extend the job
warmup_steps: 4
num_decay_steps: 10
eval_steps: 10
save_steps: 10 # the default saves every 100 steps, and at least every ten minutes
save_total_limit: 0 # keeps every checkpoint, so that the run can be forked from any
output_dir: runs/spot
