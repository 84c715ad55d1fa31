# Tells whether a headline is good or bad news for a company: docs/guides/use-cases/financial.md
# The data is SYNTHETIC. Its companies do not exist, and nothing in it is financial advice.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/made-up-headlines.csv"
    type: classification
    input: [headline]
    output: sentiment
split_by: date # trains on the past, and validates on the newest headlines
baseline: word_list # the answers of a simple rule, for which all that rises is good
method: lora
output_dir: "runs/financial"
