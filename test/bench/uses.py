#!/usr/bin/env python3
"""Measures the tables of docs/guides/use-cases: Carillon, transformers' Trainer with PEFT, and the baselines, on real data.

    pip install torch transformers==4.57.6 peft rouge-score pyyaml
    python3 test/bench/uses.py DATA OUT [USE...]

DATA is a folder with the files in USES; the pages say where they are from. carillon must be in PATH. Trainer gets the
split and the settings that Carillon has chosen, but reads, tokenizes and shuffles by itself. The code below scores all
sides. A side whose predictions are in OUT already is not run again.
"""
import csv
import json
import os
import re
import shlex
import subprocess
import sys

import numpy as np
import yaml

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
NEW_TOKENS = 96
MAX_LENGTH = 512  # Carillon's default

# For each use: its file, the flags of carillon train, and the baselines as functions of a record.
USES = {
    "legal": ("legal-summaries.jsonl",
              "--base google-t5/t5-small --input original_text --output reference_summary --split-by doc --set 'source_prefix=summarize: ' --set num_epochs=2 "
              "--set learning_rate=0.0011 --set warmup_ratio=0.1",
              {"the first sentence": lambda r: re.split(r"(?<=[.!?])\s", r["original_text"])[0], "copying the clause": lambda r: r["original_text"]}),
    "medquad": ("medquad-ninds.jsonl",
                r"--base distilbert/distilgpt2 --template 'Q: {question}\nA:' --output answer --split-by focus --set 'datasets.split=train[:400]' --set num_epochs=1",
                {"repeating the question": lambda r: r["question"]}),
    "beige": ("beige-book.csv",
              f"--base {MINILM} --input text --output direction --split-by date --baseline '6 months earlier' --set val_set_size=1372 --set balance=none --set num_epochs=1",
              {"the direction of the past six months": lambda r: "up" if float(r["change_past_6m"]) > 0 else "not_up", "always not_up": lambda r: "not_up"}),
    "fomc": ("fomc-statements.jsonl",
             f"--base {MINILM} --input text --output yield_change_next_3m --split-by date --baseline '3 months earlier' --set val_set_size=55 --set method=feature",
             {"no change": lambda r: 0}),
}


def main(data, out, *names):
    for name in names or USES:
        file, flags, baselines = USES[name]
        file, run = os.path.join(data, file), os.path.join(out, name)
        validation = carillon(file, flags, run)
        spec = settings(run)
        measured = [r for r in validation if "left_out" not in r]
        answer = next(key for key in ("prediction", "model_answer", "answer") if key in measured[0])
        sides = {"Carillon": [r[answer] for r in measured]}
        if spec["method"] == "lora":
            sides["Trainer with PEFT"] = kept(run + ".trainer.json", lambda: trainer(spec, run, others(file, spec, validation), measured))
        sides |= {title: [predict(r) for r in measured] for title, predict in baselines.items()}
        print(f"\n{name}: {len(measured)} validation records\n\n{table(spec, measured, sides)}", flush=True)


def carillon(file, flags, run):
    """Returns the validation records with their predictions."""
    if not os.path.exists(run + ".jsonl"):
        subprocess.run(["carillon", "train", file, *shlex.split(flags), "--out", run], check=True, stdout=sys.stderr)
        subprocess.run(["carillon", "eval", run, "--predictions", run + ".jsonl", "--max-new-tokens", str(NEW_TOKENS)], check=True, stdout=sys.stderr)
    return read(run + ".jsonl")


def settings(run):
    record = json.load(open(os.path.join(run, "run.json")))
    return yaml.safe_load(open(os.path.join(run, record["files"]["recipe"]))) | {"record": record}


def read(file):
    with open(file, newline="") as f:
        return list(csv.DictReader(f)) if file.endswith(".csv") else [json.loads(line) for line in f]


def others(file, spec, validation):
    """Returns the training records: those of the other groups or dates."""
    groups = {r[spec["split_by"]] for r in validation}
    return [r for r in read(file)[:spec["datasets"][0]["limit"] or None] if r[spec["split_by"]] not in groups]


def kept(file, compute):
    if not os.path.exists(file):
        text = json.dumps(compute())
        with open(file, "w") as f:
            f.write(text)
    return json.load(open(file))


def trainer(spec, run, training, validation):
    """Trains with Trainer, and returns its prediction for each validation record."""
    from jobs import load, t, torch
    t.set_seed(spec["seed"])
    model, tokenizer = load(spec)
    tokenizer.pad_token = tokenizer.pad_token or tokenizer.eos_token
    rows = [row for r in training if len((row := encode(spec, tokenizer, r))["input_ids"]) <= MAX_LENGTH]
    ours, theirs = (spec["record"]["examples"]["train"], spec["record"]["trainable_parameters"]), (len(rows), model.num_parameters(only_trainable=True))
    if ours != theirs:
        sys.exit(f"examples and trained parameters: Carillon has {ours}, and Trainer would have {theirs}")
    args = t.TrainingArguments(run + ".trainer", per_device_train_batch_size=spec["lanes"] * spec["micro_batch_size"], num_train_epochs=spec["num_epochs"],
                               lr_scheduler_type=spec["lr_scheduler"], save_strategy="no", report_to=[], use_cpu=True, group_by_length=True,
                               **{key: spec[key] for key in ("learning_rate", "warmup_ratio", "seed")})
    collator = t.DataCollatorWithPadding if spec["task_type"] == "seq_cls" else t.DataCollatorForSeq2Seq
    t.Trainer(model, args, train_dataset=rows, data_collator=collator(tokenizer)).train()
    model = model.merge_and_unload().eval()
    texts = sorted({prompt(spec, r) for r in validation}, key=lambda text: (len(text), text))
    with torch.no_grad():
        answers = [a for i in range(0, len(texts), 16) for a in predict(spec, model, tokenizer, texts[i:i + 16])]
    return [answers[texts.index(prompt(spec, r))] for r in validation]


def prompt(spec, record):
    data = spec["datasets"][0]
    return spec.get("source_prefix", "") + (data["template"].format(**record) if "template" in data else record[data["input"][0]])


def encode(spec, tokenizer, record):
    ids, output = tokenizer(prompt(spec, record)).input_ids, record[spec["datasets"][0]["output"]]
    if spec["task_type"] == "seq_cls":
        return {"input_ids": ids, "label": spec["labels"].index(output)}
    if spec["task_type"] == "seq2seq_lm":
        return {"input_ids": ids, "labels": tokenizer(output).input_ids}
    answer = tokenizer(" " + output).input_ids + [tokenizer.eos_token_id]
    return {"input_ids": ids + answer, "labels": [-100] * len(ids) + answer}


def predict(spec, model, tokenizer, texts):
    continues = spec["task_type"] == "causal_lm"
    batch = tokenizer(texts, padding=True, padding_side="left" if continues else "right", return_tensors="pt")
    if spec["task_type"] == "seq_cls":
        return [spec["labels"][i] for i in model(**batch).logits.argmax(-1)]
    ids = model.generate(**batch, do_sample=False, max_new_tokens=NEW_TOKENS, pad_token_id=tokenizer.pad_token_id)
    return tokenizer.batch_decode(ids[:, batch.input_ids.shape[1] if continues else 0:], skip_special_tokens=True)


def scores(task, truth, predicted):
    """Returns the scores of each record, by their names. The last one decides."""
    if task == "seq_cls":
        return {"accuracy": [a == b for a, b in zip(truth, predicted)]}
    if task == "regression":
        return {"mean absolute error": [abs(a - b) for a, b in zip(truth, predicted)]}
    from rouge_score.rouge_scorer import RougeScorer
    scorer = RougeScorer(["rouge1", "rouge2", "rougeL"])
    each = [scorer.score(a, b) for a, b in zip(truth, predicted)]
    return {"ROUGE-" + n: [s["rouge" + n].fmeasure for s in each] for n in "12L"}


def table(spec, records, sides):
    truth = [r[spec["datasets"][0]["output"]] for r in records]
    groups = np.array([r[spec["split_by"]][:4 if spec["split_by"] == "date" else None] for r in records])  # dates by year: neighbours share their future
    scored = {title: scores(spec["task_type"], truth, predicted) for title, predicted in sides.items()}
    *_, last = names = list(scored["Carillon"])
    rows = [[f"{len(set(groups))} groups", *names, f"Carillon's {last} minus this"], ["---"] * (len(names) + 2)]
    for title, s in scored.items():
        difference = "" if title == "Carillon" else estimate(np.array(scored["Carillon"][last], float) - s[last], groups)
        rows.append([title, *(estimate(np.array(s[name], float), groups) for name in names), difference])
    return "\n".join("| " + " | ".join(row) + " |" for row in rows)


def estimate(values, groups):
    """Returns the mean with its 95 % interval, from a bootstrap of whole groups."""
    sums, sizes = np.array([(values[groups == g].sum(), (groups == g).sum()) for g in sorted(set(groups))]).T
    drawn = np.random.default_rng(0).integers(len(sums), size=(10000, len(sums)))
    low, high = np.percentile(sums[drawn].sum(1) / sizes[drawn].sum(1), [2.5, 97.5])
    return f"{values.mean():.3f} ({low:.3f} to {high:.3f})"


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
