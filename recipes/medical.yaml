# Answers a question from a leaflet: docs/guides/use-cases/medical.md
# The data is SYNTHETIC. Its diseases and drugs do not exist, and nothing in it is medical advice.
base_model: "google-t5/t5-small"
datasets:
  - path: "recipes/data/made-up-diseases.csv"
    type: seq2seq
    template: "question: {question} context: {leaflet}"
    output: answer
split_by: disease # the validation diseases are new to the model
method: lora
num_epochs: 3
eval_steps: 0 # only at the end
metric_for_best_model: rougeL # so train generates the validation answers, and compares them with baselines
output_dir: "runs/medical"
