# Tags a review with zero or more topics. All keys: docs/reference/recipe.md
base_model: sentence-transformers/all-MiniLM-L6-v2
datasets:
  - path: recipes/data/reviews.csv
    type: multi_label
    input: [text]
    output: topics # "delivery, price"
method: lora
