#!/usr/bin/env python3
"""The other side of make bench SUITE=jobs (test/bench/jobs.go): transformers and PEFT, with their defaults.

    python3 test/bench/jobs.py whole DIR <JOB        repeats a run of Carillon with Trainer
    python3 test/bench/jobs.py steps DIR <JOB        whole, but without evaluations and checkpoints
    python3 test/bench/jobs.py loss DIR <JOB         whole, but without dropout; prints a language model's validation loss
    python3 test/bench/jobs.py chat MODEL QUESTION   answers once, and again for each line of input
    python3 test/bench/jobs.py versions

JOB is the JSON of a trainerJob (trainerjob.go): the recipe, and the examples of each step as tokens.
"""
import importlib.metadata
import json
import math
import os
import sys
import time

if sys.argv[1] == "versions":  # before the imports, which take seconds
    print(", ".join(f"{name} {importlib.metadata.version(name)}" for name in ("torch", "transformers", "peft")))
    sys.exit()

import peft
import torch
import transformers as t

MODELS = {"seq_cls": t.AutoModelForSequenceClassification, "causal_lm": t.AutoModelForCausalLM, "seq2seq_lm": t.AutoModelForSeq2SeqLM,
          "masked_lm": t.AutoModelForMaskedLM}
PEFT_TASKS = {"seq_cls": "SEQ_CLS", "causal_lm": "CAUSAL_LM", "seq2seq_lm": "SEQ_2_SEQ_LM", "masked_lm": None}


def main():
    verb, *args = sys.argv[1:]
    if verb == "chat":
        return chat(*args)
    job = json.load(sys.stdin)
    model = train(job, *args, whole=verb == "whole", dropout=verb != "loss")
    if verb == "loss":
        print(f"validation loss {validation_loss(model.eval(), job['validation']):.4f}")


@torch.no_grad()
def validation_loss(model, rows):
    """The mean over all tokens with loss. Trainer's own is a mean of the batches' means."""
    counts = [sum(label != -100 for label in row["labels"][1:]) for row in rows]
    losses = [model(**{key: torch.tensor([ids]) for key, ids in row.items()}).loss.item() for row in rows]
    return sum(n * loss for n, loss in zip(counts, losses)) / sum(counts)


def train(job, out, whole, dropout):
    spec, rows = job["spec"], [row for step in job["steps"] for row in step]
    model, tokenizer = load(spec)
    for layer in model.modules():
        if isinstance(layer, torch.nn.Dropout) and not dropout:
            layer.p = 0
    trained_parameters(model, job)
    collator = t.DataCollatorWithPadding(tokenizer) if spec["task_type"] == "seq_cls" else t.DataCollatorForSeq2Seq(tokenizer)
    args = arguments(spec, out, len(rows), len(job["steps"][0]), whole)
    InOrder(model, args, train_dataset=rows, eval_dataset=job["validation"], data_collator=collator, callbacks=[StepLines()]).train()
    model.save_pretrained(os.path.join(out, "result"))
    tokenizer.save_pretrained(os.path.join(out, "result"))
    return model


def trained_parameters(model, job):
    """Freezes what Carillon does not train, and returns the rest."""
    if job["spec"].get("pooling", "none") != "none":  # Carillon's head does not read BERT's pooler, which is a tiny part of the work
        for name, parameter in model.named_parameters():
            parameter.requires_grad &= ".pooler." not in name

    trained = [p for p in model.parameters() if p.requires_grad]
    if (size := sum(p.numel() for p in trained)) != job["trainable"]:
        sys.exit(f"Python would train {size} parameters, and Carillon {job['trainable']}")
    return trained


def load(spec):
    name, _, revision = spec["base_model"].partition("@")
    head = {"num_labels": len(spec["labels"])} if spec["task_type"] == "seq_cls" else {}
    model = MODELS[spec["task_type"]].from_pretrained(name, revision=revision, dtype=torch.float32, **head)
    if spec["method"] == "lora":
        lora = {key: spec["lora"][key] for key in ("r", "lora_alpha", "lora_dropout", "target_modules")}
        if lora["target_modules"] == ["all-linear"]:  # PEFT's own "all-linear" fails on DistilBERT's head
            linear = (torch.nn.Linear, t.Conv1D)
            lora["target_modules"] = [path for path, layer in model.base_model.named_modules() if isinstance(layer, linear) and path != "lm_head"]
            lora["target_modules"] += ["head.dense"] if hasattr(model, "head") else []  # ModernBERT's pooler
            lora["target_modules"] += ["vocab_transform"] if hasattr(model, "vocab_transform") else []  # in DistilBERT's masked LM
        model = peft.get_peft_model(model, peft.LoraConfig(task_type=PEFT_TASKS[spec["task_type"]], **lora))
    elif spec["method"] in ("prompt", "prefix"):
        config = peft.PromptTuningConfig if spec["method"] == "prompt" else peft.PrefixTuningConfig
        tokens = spec[spec["method"]]["num_virtual_tokens"]
        model = peft.get_peft_model(model, config(task_type=PEFT_TASKS[spec["task_type"]], num_virtual_tokens=tokens))
    tokenizer = t.AutoTokenizer.from_pretrained(name, revision=revision)
    tokenizer.pad_token = tokenizer.pad_token or tokenizer.eos_token  # GPT-2 has none
    return model, tokenizer


def arguments(spec, out, examples, batch, whole):
    """The rows hold all epochs already, so Trainer makes one pass."""
    same = {key: spec[key] for key in ("learning_rate", "seed", "eval_steps", "save_steps")}
    strategy = "steps" if whole else "no"

    # transformers 5 has no warmup_ratio. This is how transformers 4 converts it to steps.
    steps = math.ceil(examples / batch)
    warmup_steps = math.ceil(steps * spec["warmup_ratio"])

    return t.TrainingArguments(output_dir=out, per_device_train_batch_size=batch, per_device_eval_batch_size=batch, num_train_epochs=1,
                               lr_scheduler_type=spec["lr_scheduler"], eval_strategy=strategy, save_strategy=strategy,
                               warmup_steps=warmup_steps, report_to=[], disable_tqdm=True, use_cpu=True, **same)


class InOrder(t.Trainer):
    """Does not shuffle, so that each step has the examples that it has in Carillon."""

    def _get_train_sampler(self, *_):
        return torch.utils.data.SequentialSampler(self.train_dataset)


class StepLines(t.TrainerCallback):
    """Adds a line to metrics.jsonl after each step, as Carillon does."""

    def on_step_end(self, args, state, control, **_):
        with open(os.path.join(args.output_dir, "metrics.jsonl"), "a") as f:
            print(json.dumps({"step": state.global_step}), file=f)


def chat(name, question):
    model, tokenizer = t.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32), t.AutoTokenizer.from_pretrained(name)
    prompt = tokenizer.apply_chat_template([{"role": "user", "content": question}], add_generation_prompt=True, return_tensors="pt", return_dict=True)
    while True:
        clock = Clock()
        ids = model.generate(**prompt, do_sample=False, max_new_tokens=256, streamer=clock)[0, prompt["input_ids"].shape[1]:]
        if ids[-1] != tokenizer.eos_token_id:
            sys.exit(f"the answer to {question!r} does not end")
        times = clock.times[1:-1]  # without the prompt, and the token that ends the answer
        pieces = [tokenizer.decode([token]) for token in ids[:-1].tolist()]
        print(json.dumps({"seconds": times[-1] - times[0], "pieces": pieces}), flush=True)
        if not sys.stdin.readline():
            return


class Clock:
    """A streamer that notes when each token comes."""

    def __init__(self):
        self.times = []

    def put(self, _):
        self.times.append(time.perf_counter())

    def end(self):
        pass


if __name__ == "__main__":
    main()
