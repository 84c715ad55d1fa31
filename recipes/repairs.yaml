# Sorts tenants' requests into urgent and routine. The data is made up, and has a planted bias:
# an unclear request is mostly "urgent" in Northby, and mostly "routine" in Southby. See docs/guides/challenges/bias.md.
base_model: "sentence-transformers/all-MiniLM-L6-v2"
datasets:
  - path: "recipes/data/repairs.csv"
    type: classification
    input: [request]
    output: priority
val_set_size: 0.4 # an audit needs many validation examples
method: feature
output_dir: "runs/repairs"
