"""Writes labellists.json: transformers' loss and gradients for multi_label and token_cls, in float64.

The models are those of this folder, with a head whose numbers are sin(1), sin(2), ... / 10. A gradient is stored as its
length and its dot product with the same numbers. Losses are sums over rows or labelled tokens, as Carillon's are."""
import json, os

import torch, transformers

HERE = os.path.dirname(os.path.abspath(__file__))
MASK = torch.tensor([[1] * 7, [1] * 4 + [0] * 3])
TOKENS = (torch.arange(14).reshape(2, 7) * 7 % 50 + 5) * MASK
TASKS = {
    "multi_label": (transformers.AutoModelForSequenceClassification, [[1.0, 0, 1], [0, 0, 0]], 2),
    "token_cls": (transformers.AutoModelForTokenClassification, [[2, 0, -100, 1, 1, -100, 0], [-100, 1, 2, 0, -100, -100, -100]], 8),
}


def waves(like):
    return torch.arange(1, like.numel() + 1, dtype=torch.float64).sin().reshape(like.shape) / 10


def case(name, task):
    head, labels, n = TASKS[task]
    padding = {"pad_token_id": 0} if name in ("gpt2", "llama") else {}
    model = head.from_pretrained(os.path.join(HERE, name), num_labels=3, attn_implementation="eager", **padding).double().eval()
    for key, p in model.named_parameters():
        if "classifier" in key or "score" in key:
            p.data = waves(p)
    loss = n * model(input_ids=TOKENS, attention_mask=MASK, labels=torch.tensor(labels)).loss
    loss.backward()
    short = lambda x: float(f"{x.item():.8g}")
    gradients = {key: [short(p.grad.norm()), short((p.grad * waves(p)).sum())] for key, p in model.named_parameters()}
    flat = lambda x: torch.as_tensor(x).int().flatten().tolist()
    return {"model": name, "task": task, "tokens": flat(TOKENS), "mask": flat(MASK), "labels": flat(labels), "loss": short(loss), "gradients": gradients}


cases = [case(name, task) for name in ("bert-base", "roberta-mlm", "distilbert-mlm", "gpt2", "llama") for task in TASKS]
with open(os.path.join(HERE, "labellists.json"), "w") as f:
    f.write("[\n" + ",\n".join(map(json.dumps, cases)) + "\n]\n")
