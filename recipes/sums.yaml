# Teaches a chat model to answer sums at once, with GRPO (docs/guides/reinforcement.md). The data is made up.
base_model: "HuggingFaceTB/SmolLM2-135M-Instruct" # downloaded once
datasets:
  - path: "recipes/data/sums.jsonl"
task_type: grpo
graders:
  - {type: last_number, field: answer}
  - {type: ended, weight: 0.5}
max_completion_length: 16
max_steps: 8
learning_rate: 1e-3 # ten times the default, because there are so few steps
lanes: 4 # prompts of a step
method: lora
chat_template: chatml # without SmolLM2's system message, which would be half of all tokens
output_dir: "runs/sums"
