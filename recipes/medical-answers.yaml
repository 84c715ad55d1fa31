# Writes the answer to a question: docs/guides/use-cases/medical.md
# The data is SYNTHETIC. Its diseases and drugs do not exist, and nothing in it is medical advice.
base_model: "HuggingFaceTB/SmolLM2-135M-Instruct"
datasets:
  - path: "recipes/data/made-up-diseases.csv"
    input: [question]
    output: passage
task_type: causal_lm
split_by: disease # the validation diseases are new to the model
chat_template: chatml # without SmolLM2's system message, which would be half of all tokens
method: lora
num_epochs: 3
output_dir: "runs/medical-answers"
