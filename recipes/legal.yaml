# Summarizes a contract clause in plain language: docs/guides/use-cases/legal.md
# The data is SYNTHETIC. Its contracts do not exist, and nothing in it is legal advice.
base_model: "google-t5/t5-small"
datasets:
  - path: "recipes/data/made-up-clauses.jsonl"
    type: seq2seq
    input: [clause]
    output: summary
source_prefix: "summarize: " # T5 knows the task by this name
split_by: contract # no contract is in both the training and the validation set
remove_overlap: true # nor is a clause that several contracts share
method: lora
num_epochs: 3
eval_steps: 0 # only at the end
metric_for_best_model: rougeL # so train generates the validation summaries, and compares them with baselines
output_dir: "runs/legal"
