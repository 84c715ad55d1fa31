# Teaches a chat model a role and a way to answer.
# carillon init has written this recipe. All keys: docs/reference/recipe.md
base_model: "HuggingFaceTB/SmolLM2-135M-Instruct" # fetched once
datasets:
  - path: "recipes/data/chats.jsonl"
    type: messages
val_set_size: 0.2 # this part of the 60 examples only measures how good the model is
method: lora
# sequence_len: 80 # tokens, chosen from the data; if you set it, it also cuts new texts
# length_buckets: [64, 80] # each example is padded to the next of these
learning_rate: 0.0017 # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: 0.1
num_epochs: 10 # more for little data
micro_batch_size: 1 # a step has 8 times as many examples
eval_steps: 6 # steps between two measurements of the validation loss
output_dir: "runs/chats"
