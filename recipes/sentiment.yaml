# Says whether a headline about a company is positive, neutral or negative.
# carillon init has written this recipe. All keys: docs/reference/recipe.md
base_model: "sentence-transformers/all-MiniLM-L6-v2" # fetched once
datasets:
  - path: "recipes/data/financial.csv"
    type: classification
    input: [sentence]
    output: sentiment
val_set_size: 0.2 # this part of the 120 examples only measures how good the model is
method: lora
# sequence_len: 24 # tokens, chosen from the data; if you set it, it also cuts new texts
# length_buckets: [16, 24] # each example is padded to the next of these
learning_rate: 0.0015 # of all settings this one matters most; it suits the method and the model's size
warmup_ratio: 0.1
num_epochs: 9 # more for little data
micro_batch_size: 1 # a step has 8 times as many examples
eval_steps: 12 # steps between two measurements of the validation loss
output_dir: "runs/sentiment"
