# Summarizes clauses with the default hyperparameters: docs/guides/use-cases/legal.md
# The data is SYNTHETIC, and nothing in it is legal advice.
base_model: "google-t5/t5-small"
datasets:
  - path: "recipes/data/contracts.jsonl"
    input: [source]
    output: target
source_prefix: "summarize: "
excess_length_strategy: truncate # by default, a long clause would be dropped
method: lora
output_dir: "runs/legal-summaries"
