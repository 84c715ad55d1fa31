# Tunes an embedding model to find the help article for a question. The articles name a made-up company's tools; the questions do not.
# Guide: docs/guides/embeddings.md
base_model: sentence-transformers/all-MiniLM-L6-v2
datasets:
  - path: recipes/data/helpdesk.jsonl # query, positive, negatives
task_type: embedding
method: lora
num_epochs: 5
output_dir: runs/search
