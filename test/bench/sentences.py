"""sentences.py DIR <JOB: the steps of an embedding model with sentence-transformers, for make bench SUITE=jobs. See jobs.py for JOB.

The loop does the work of a step of SentenceTransformerTrainer, except for tokenizing and logging.
"""
import json
import os
import sys

import peft
import torch
from sentence_transformers import SentenceTransformer
from sentence_transformers.sentence_transformer.losses import MultipleNegativesRankingLoss

job = json.load(sys.stdin)
spec = job["spec"]
name, _, revision = spec["base_model"].partition("@")
model = SentenceTransformer(name, revision=revision, device="cpu", model_kwargs={"add_pooling_layer": False}).train()
if spec["method"] == "lora":
    model.add_adapter(peft.LoraConfig(r=spec["lora"]["r"], lora_alpha=spec["lora"]["lora_alpha"], target_modules="all-linear"))
trained = [p for p in model.parameters() if p.requires_grad]
if (size := sum(p.numel() for p in trained)) != job["trainable"]:
    sys.exit(f"sentence-transformers would train {size} parameters, and Carillon {job['trainable']}")
loss, optimizer = MultipleNegativesRankingLoss(model), torch.optim.AdamW(trained, spec["learning_rate"], weight_decay=0, fused=True)
os.makedirs(sys.argv[1], exist_ok=True)
for step, groups in enumerate(job["steps"], 1):
    columns = zip(*(group["rows"] for group in groups), strict=True)
    loss([dict(model.tokenizer.pad({"input_ids": [row["Tokens"] for row in rows]}, return_tensors="pt")) for rows in columns], None).backward()
    torch.nn.utils.clip_grad_norm_(trained, 1)
    optimizer.step()
    optimizer.zero_grad()
    with open(os.path.join(sys.argv[1], "metrics.jsonl"), "a") as f:
        print(json.dumps({"step": step}), file=f)
