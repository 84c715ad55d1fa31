# Forecasts from a report whether a region's sales go up or down: docs/guides/use-cases/financial.md
# The data is SYNTHETIC. Its regions do not exist, and nothing in it is financial advice.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/made-up-reports.csv"
    type: classification
    input: [report]
    output: next_quarter
split_by: date # trains on the past, and validates on the newest reports
val_set_size: 0.3
baseline: last_quarter # the naive forecast: the same as in the past months
method: lora
balance: none
output_dir: "runs/financial"
