# Finds the passage that answers a question: docs/guides/use-cases/medical.md
# The data is SYNTHETIC. Its diseases and drugs do not exist, and nothing in it is medical advice.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/made-up-diseases.csv"
    input: [question]
    output: passage
task_type: embedding
split_by: disease # the validation diseases are new to the model
method: lora
output_dir: "runs/medical"
