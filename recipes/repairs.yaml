# Classifies tenants' requests as urgent or routine. The data is synthetic, and deliberately biased:
# an ambiguous request is usually "urgent" in Northby, and "routine" in Southby. See docs/guides/challenges/bias.md.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/repairs.csv"
    type: classification
    input: [request]
    output: priority
val_set_size: 0.4 # an audit needs many validation examples
method: feature
output_dir: "runs/repairs"
