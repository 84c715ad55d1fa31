# Marks the evidence, the rules and the findings in a court's decision: docs/guides/use-cases/legal.md
# The data is SYNTHETIC. Its cases do not exist, and nothing in it is legal advice.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/made-up-decisions.csv"
    type: classification
    input: [sentence]
    output: role
split_by: decision # no decision is in both the training and the validation set
remove_overlap: true # nor is a sentence that several decisions share
method: lora
output_dir: "runs/legal"
