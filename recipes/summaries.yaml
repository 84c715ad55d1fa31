# Sums up contracts in a sentence.
# carillon init has written this recipe. All keys: docs/reference/recipe.md
base_model: "google-t5/t5-small" # fetched once
datasets:
  - path: "recipes/data/contracts.jsonl"
    type: seq2seq
val_set_size: 0.2 # this part of the 120 examples only measures how good the model is
method: lora
# sequence_len: 56 # tokens, chosen from the data; if you set it, it also cuts new texts
# length_buckets: [48, 56] # each example is padded to the next of these
# max_target_length: 16 # each target is padded to this
learning_rate: 0.0011 # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: 0.1
num_epochs: 9 # more for little data
micro_batch_size: 1 # a step has 8 times as many examples
eval_steps: 12 # steps between two measurements of the validation loss
output_dir: "runs/summaries"
