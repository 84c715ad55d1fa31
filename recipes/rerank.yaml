# Tunes a cross-encoder to put the right help article first. The data is made up.
# Guide: docs/guides/embeddings.md#rerankers
base_model: cross-encoder/ms-marco-MiniLM-L6-v2
datasets:
  - path: recipes/data/helpdesk.jsonl # query, positive, negatives
task_type: reranker
method: lora
loss_type: softmax
num_epochs: 5
output_dir: runs/rerank
