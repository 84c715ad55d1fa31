"""Compares labels for words and several labels for a text with the Python libraries: dslim/bert-base-NER must find the
entities that its pipeline finds, and eval's F1 must be those of seqeval and scikit-learn on eval's own predictions.

usage: labels.py CARILLON DATA, the program and the folder recipes/data. Needs torch, transformers and seqeval."""
import json, os, subprocess, sys, tempfile

import seqeval.metrics, sklearn.metrics, sklearn.preprocessing, transformers

CARILLON, DATA = sys.argv[1:3]
NER = "dslim/bert-base-NER"
TEXTS = [
    "My name is Wolfgang and I live in Berlin.",
    "Zoë O'Shaughnessy-Brandt left Rolls-Royce (Derby, U.K.) for Ångström Labs in São Paulo.",
    "Nothing happened  here, at 10:30.",
    "The Flemish carillonneur Jef Denyn taught in Mechelen; 北京 sent students, as did the Dutch Bell Society.",
]


def carillon(*command):
    return [json.loads(line) for line in subprocess.check_output([CARILLON, *command, "--json"], text=True).splitlines()]


def check(what, ok, *values):
    print("ok " if ok else "BAD", what, *values, flush=True)
    return ok


def same_entities():
    pipeline = transformers.pipeline("token-classification", NER, aggregation_strategy="first")
    for text, ours in zip(TEXTS, carillon("predict", NER, *TEXTS), strict=True):
        here = [(e["type"], e["start"], e["end"], e["probability"]) for e in ours["entities"]]
        there = [(e["entity_group"], e["start"], e["end"], round(float(e["score"]), 4)) for e in pipeline(text)]
        ok = len(here) == len(there) and all(a[:3] == b[:3] and abs(a[3] - b[3]) < 2e-4 for a, b in zip(here, there))
        yield check(text, ok, here, *[] if ok else [there])


def evaluate(folder, *command):
    out = os.path.join(folder, "predicted.jsonl")
    metrics = carillon("eval", *command, "--out", out)[0]["metrics"]
    with open(out) as f:
        return metrics, [json.loads(line) for line in f]


def same_score(name, ours, theirs):
    return check(name, abs(ours - theirs) < 1e-9 and 0 < ours < 1, ours, theirs)


def same_entity_f1(folder):
    data = os.path.join(folder, "notes.jsonl")
    with open(os.path.join(DATA, "notes.jsonl")) as f, open(data, "w") as out:
        out.writelines(f.readlines()[:40])
    ours, records = evaluate(folder, NER, data)
    truth, predicted = [r["ner_tags"] for r in records], [r["prediction"] for r in records]
    for name, average in ("entity_f1", "micro"), ("macro_f1", "macro"):
        yield same_score(name, ours[name], seqeval.metrics.f1_score(truth, predicted, average=average))


def same_f1_of_several_labels(folder):
    recipe, run = os.path.join(folder, "topics.yaml"), os.path.join(folder, "run")
    with open(recipe, "w") as f:
        json.dump({"base_model": "sentence-transformers/all-MiniLM-L6-v2", "method": "feature", "output_dir": run,
                   "datasets": [{"path": os.path.abspath(os.path.join(DATA, "reviews.csv")), "type": "multi_label", "output": "topics"}]}, f)
    carillon("train", recipe)
    ours, records = evaluate(folder, run)
    sets = [[label for label in r["topics"].split(", ") if label] for r in records] + [r["prediction"] for r in records]
    flags = sklearn.preprocessing.MultiLabelBinarizer().fit_transform(sets)
    for average in "micro", "macro":
        yield same_score(average + "_f1 of labels", ours[average + "_f1"], sklearn.metrics.f1_score(flags[: len(records)], flags[len(records) :], average=average))


with tempfile.TemporaryDirectory() as folder:
    sys.exit(not all([*same_entities(), *same_entity_f1(folder), *same_f1_of_several_labels(folder)]))
