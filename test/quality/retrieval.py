"""Trains embedding models and a reranker on real data, and compares their test scores with the untuned model, TF-IDF and a target.
Exits with 1 if a row does not beat both baselines, or misses its target. Finished runs are kept in OUT, as those of quality.py are."""
import argparse
import dataclasses
import hashlib
import json
import pathlib
import random
import shutil
import statistics
import subprocess
import sys
from typing import Callable

from quality import Results
from tasks import MINILM


def records(data, name):
    return [[json.loads(line) for line in open(data / f"objectives/{name}-{split}.jsonl")] for split in ("train", "test")]


def medquad(data):
    return records(data, "medquad-pairs")


def banking77(data):
    train, test = records(data, "banking77")
    return random.Random(1).sample(train, 1000), test


def intents(data):
    """A message of Banking77 ranks the names of intents: its own, those with the most words in common with that, and a random one."""
    train, test = records(data, "banking77")
    names, draw = sorted({r["label"].replace("_", " ") for r in train}), random.Random(1)

    def query(r, hard):
        own = r["label"].replace("_", " ")
        others = [name for name in draw.sample(names, len(names)) if name != own]
        others.sort(key=lambda name: -len(set(name.split()) & set(own.split())))
        return {"query": r["text"], "positive": own, "negatives": others[:hard] + [draw.choice(others[hard:])]}

    return [query(r, 1) for r in draw.sample(train, 500)], [query(r, 4) for r in draw.sample(test, 200)]


@dataclasses.dataclass
class Row:
    read: Callable  # DATA -> (records to train on, records to test on)
    keys: dict  # of the recipe
    target: float  # the lowest accuracy@1
    seeds: tuple = (1,)


# With these settings sentence-transformers reaches an accuracy@1 of 0.699 on MedQuAD.
AS_PEER = dict(method="full", lanes=4, micro_batch_size=8, num_epochs=1, learning_rate=1e-4, lr_scheduler="linear", warmup_ratio=0.1,
               sequence_len=64, length_buckets=[24, 64])
# The other targets are 0.03 below the scores in the guides.
ROWS = {
    "medquad-as-peer": Row(medquad, AS_PEER, 0.699 - 0.03, (1, 2, 3)),
    "medquad": Row(medquad, {}, 0.698),
    "banking77": Row(banking77, {"task_type": "embedding"}, 0.815),
    "reranker": Row(intents, {"base_model": "cross-encoder/ms-marco-MiniLM-L6-v2"}, 0.755),
}


def train(args, row, seed, directory):
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    recipe = {"base_model": MINILM, "method": "lora", "seed": seed, **row.keys}
    for key, rows in zip(("datasets", "test_datasets"), row.read(args.data)):
        (directory / f"{key}.jsonl").write_text("".join(json.dumps(r) + "\n" for r in rows))
        recipe[key] = [{"path": f"{key}.jsonl"}]
    (directory / "recipe.yaml").write_text(json.dumps(recipe))
    command = [args.carillon.resolve(), "train", "recipe.yaml", "--out", "run", *(f"--set={key}" for key in args.set)]
    with (directory / "log").open("w") as log:
        if subprocess.run(command, cwd=directory, stdout=log, stderr=log).returncode:
            sys.exit(f"carillon train failed: see {directory / 'log'}")
    run = json.loads((directory / "run/run.json").read_text())
    return {"tuned": run["scores"]["metrics"], "untuned": run["base_scores"]["metrics"], "tfidf": run["scores"]["tfidf"]}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=pathlib.Path, required=True, help="the binary")
    parser.add_argument("--quick", action="store_true", help="run only the first row, with one seed")
    parser.add_argument("--tasks", nargs="+", choices=ROWS, default=list(ROWS), help="run only these rows")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="change a key of the recipes")
    args = parser.parse_args()
    results, binary = Results(args.out / "retrieval.jsonl"), hashlib.sha256(args.carillon.read_bytes()).hexdigest()[:12]
    problems, chosen = [], slice(1 if args.quick else None)
    print("| accuracy@1; nDCG@10 | Carillon | untuned | TF-IDF | target |\n" + "|---" * 5 + "|")
    for name in args.tasks[chosen]:
        row = ROWS[name]
        runs = [results.get(lambda: train(args, row, seed, args.out / "-".join(["retrieval", name, str(seed), *args.set])),
                            task=name, seed=seed, binary=binary, set=args.set) for seed in row.seeds[chosen]]
        first, ndcg = ([statistics.mean(run[side][key] for run in runs) for side in ("tuned", "untuned", "tfidf")]
                       for key in ("accuracy_at_1", "ndcg_at_10"))
        print(f"| {name} |", *(f"{a:.3f}; {b:.3f} |" for a, b in zip(first, ndcg)), f"{row.target:.3f} |", flush=True)
        if ndcg[0] <= max(ndcg[1:]) or first[0] < row.target:
            problems.append(f"{name} misses its target, or does not beat a baseline")
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
