# Teaches a chat model to prefer kind replies to rude ones, with DPO (docs/guides/preferences.md). The data is made up.
base_model: "HuggingFaceTB/SmolLM2-135M-Instruct" # downloaded once
datasets:
  - path: "recipes/data/replies.jsonl"
task_type: dpo # or simpo, orpo, reward
method: lora
learning_rate: 5e-4 # above the default, because there are so few steps
chat_template: chatml # without SmolLM2's system message, which would be half of all tokens
output_dir: "runs/preferences"
