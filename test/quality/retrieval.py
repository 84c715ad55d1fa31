"""Trains embedding models and a reranker on real data, and compares their test scores with the untuned model, TF-IDF and a target.
Exits with 1 if a row does not beat both baselines, or misses its target. Finished runs are kept in OUT, as those of quality.py are."""
import argparse
import dataclasses
import json
import pathlib
import random
import shutil
import statistics
import sys
from collections.abc import Callable

from runs import Carillon, Results, read_records, write_records
from tasks import MINILM


def records(data, name):
    return [read_records(data / f"objectives/{name}-{split}.jsonl") for split in ("train", "test")]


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


# The targets are 0.03 below the scores in the guides.
ROWS = {
    "medquad": Row(medquad, {}, 0.698),
    "banking77": Row(banking77, {"task_type": "embedding"}, 0.815),
    "reranker": Row(intents, {"base_model": "cross-encoder/ms-marco-MiniLM-L6-v2"}, 0.755),
}


def train(args, row, seed, directory):
    shutil.rmtree(directory, ignore_errors=True)
    recipe = {"base_model": MINILM, "method": "lora", "seed": seed, **row.keys}
    for key, rows in zip(("datasets", "test_datasets"), row.read(args.data)):
        write_records(directory / f"{key}.jsonl", rows)
        recipe[key] = [{"path": f"{key}.jsonl"}]
    (directory / "recipe.yaml").write_text(json.dumps(recipe))
    args.carillon.run(directory, "train", "recipe.yaml", "--out", "run", *(f"--set={key}" for key in args.set))
    run = json.loads((directory / "run/run.json").read_text())
    return {"tuned": run["scores"]["metrics"], "untuned": run["base_scores"]["metrics"], "tfidf": run["scores"]["tfidf"]}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=Carillon, required=True, help="the binary")
    parser.add_argument("--seeds", nargs="+", type=int, default=[1])
    parser.add_argument("--tasks", nargs="+", choices=ROWS, default=list(ROWS), help="run only these rows")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="change a key of the recipes")
    args = parser.parse_args()
    results, problems = Results(args.out / "retrieval.jsonl"), []
    print("| accuracy@1; nDCG@10 | Carillon | untuned | TF-IDF | target |\n" + "|---" * 5 + "|")
    for name in args.tasks:
        row = ROWS[name]
        runs = [results.get(lambda: train(args, row, seed, args.out / "-".join(["retrieval", name, str(seed), *args.set])),
                            task=name, seed=seed, binary=args.carillon.hash, set=args.set) for seed in args.seeds]
        first, ndcg = ([statistics.mean(run[side][key] for run in runs) for side in ("tuned", "untuned", "tfidf")]
                       for key in ("accuracy_at_1", "ndcg_at_10"))
        print(f"| {name} |", *(f"{a:.3f}; {b:.3f} |" for a, b in zip(first, ndcg)), f"{row.target:.3f} |", flush=True)
        if ndcg[0] <= max(ndcg[1:]) or first[0] < row.target:
            problems.append(f"{name} misses its target, or does not beat a baseline")
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
