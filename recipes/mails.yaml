# Sorts mails of customers into five classes.
# carillon init has written this recipe. All keys: docs/reference/recipe.md
base_model: "sentence-transformers/all-MiniLM-L6-v2" # fetched once
datasets:
  - path: "recipes/data/mails.csv"
    type: classification
    input: [body]
    output: category
val_set_size: 0.2 # this part of the 300 examples only measures how good the model is
method: lora
# sequence_len: 48 # tokens, chosen from the data; if you set it, it also cuts new texts
# length_buckets: [32, 48] # each example is padded to the next of these
learning_rate: 0.0015 # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: 0.1
num_epochs: 4 # more for little data
micro_batch_size: 1 # a step has 8 times as many examples
eval_steps: 30 # steps between two measurements of the validation loss
output_dir: "runs/mails"
