# Finds the companies, people, places and laws that a contract names: docs/guides/use-cases/legal.md
# The data is SYNTHETIC. Its parties and laws do not exist, and nothing in it is legal advice.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/made-up-contracts.jsonl"
    type: token_cls
    input: [words]
    output: tags
split_by: contract # no contract is in both the training and the validation set
method: lora
output_dir: "runs/legal"
