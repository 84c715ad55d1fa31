"""loop.py DIR <JOB: the steps of a job in a plain PyTorch loop, for make bench SUITE=jobs. See jobs.py for JOB.

It does the work of Trainer or TRL without their bookkeeping, and is sometimes the faster peer.
"""

import json
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import jobs
import torch
from torch.nn import functional

IGNORED = -100


def padded(rows: Iterable[list[int]], value: int = 0) -> torch.Tensor:
    return torch.nn.utils.rnn.pad_sequence([torch.tensor(row) for row in rows], batch_first=True, padding_value=value)


def inputs(rows: list[list[int]]) -> dict[str, torch.Tensor]:
    return {"input_ids": padded(rows), "attention_mask": padded([1] * len(row) for row in rows)}


def supervised_loss(model: Any, examples: list[Any]) -> Any:
    labels = [example["labels"] for example in examples]
    targets = padded(labels, IGNORED) if isinstance(labels[0], list) else torch.tensor(labels)
    return model(**inputs([example["input_ids"] for example in examples]), labels=targets).loss


def preference_loss(model: Any, examples: list[Any]) -> Any:
    rows = [row for example in examples for row in example["rows"]]
    batch = inputs([row["Tokens"] for row in rows])
    labels = padded(([IGNORED] * row["Start"] + row["Tokens"][row["Start"] :] for row in rows), IGNORED)

    def log_probabilities() -> torch.Tensor:
        logits = model(**batch, use_cache=False).logits[:, :-1]
        return -functional.cross_entropy(logits.flatten(0, 1), labels[:, 1:].flatten(), reduction="none").view(len(rows), -1).sum(1)

    with torch.no_grad(), model.disable_adapter():
        reference = log_probabilities()

    gain = log_probabilities() - reference
    return -functional.logsigmoid(0.1 * (gain[::2] - gain[1::2])).mean()


def main(out: Path) -> None:
    job = json.load(sys.stdin)
    spec = job["spec"]
    is_dpo = spec["task_type"] == "dpo"

    model, _ = jobs.load(spec | {"task_type": "causal_lm"} if is_dpo else spec)
    trained = jobs.trained_parameters(model.train(), job)
    optimizer = torch.optim.AdamW(trained, spec["learning_rate"], weight_decay=0, fused=True)
    loss_of = preference_loss if is_dpo else supervised_loss

    out.mkdir(parents=True, exist_ok=True)
    for step, examples in enumerate(job["steps"], 1):
        loss_of(model, examples).backward()
        torch.nn.utils.clip_grad_norm_(trained, 1)
        optimizer.step()
        optimizer.zero_grad()

        with (out / "metrics.jsonl").open("a") as metrics:
            print(json.dumps({"step": step}), file=metrics)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
