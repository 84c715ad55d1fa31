"""Prints the directory of a published masked language model, the tokens of a text, and transformers' logits for every 40th token."""
import json, os, sys

import torch, transformers

name = sys.argv[1]
with open("../README.md") as f:
    inputs = transformers.AutoTokenizer.from_pretrained(name)(f.read(), truncation=True, max_length=400, return_tensors="pt")
model = transformers.AutoModelForMaskedLM.from_pretrained(name, dtype=torch.float64).requires_grad_(False)
json.dump({
    "Dir": os.path.dirname(transformers.utils.cached_file(name, "config.json")),
    "Tokens": inputs.input_ids[0].tolist(),
    "Logits": model(**inputs).logits[0, ::40].tolist(),
}, sys.stdout)
