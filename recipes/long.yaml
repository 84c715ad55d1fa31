# The job of docs/guides/long-jobs.md. Its learning rate is too high on purpose.
base_model: demo/base
datasets:
  - path: recipes/data/comments.jsonl
method: lora
max_steps: 120
learning_rate: 3e-2
lr_scheduler: warmup_stable_decay
warmup_steps: 60
num_decay_steps: 20
eval_steps: 20
save_steps: 20
save_total_limit: 0 # keeps every checkpoint, so that the run can be forked from any
watch: none
output_dir: runs/long
