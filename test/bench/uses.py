#!/usr/bin/env python3
"""Measures the tables of docs/guides/use-cases: the default job and its cheap alternatives, on a test set of real data.

    python3 test/bench/uses.py DATA OUT [USE...]

DATA is a folder with clones of the repositories that the pages name. carillon must be in PATH. No training sees the test set:
each job takes its validation set from the training records. Runs and predictions that are in OUT already are not repeated.
"""
import csv
import dataclasses
import itertools
import json
import pathlib
import random
import re
import subprocess
import sys
from collections.abc import Callable
from xml.etree import ElementTree

import numpy as np
from rouge_score.rouge_scorer import RougeScorer
from seqeval.metrics.sequence_labeling import get_entities
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import GridSearchCV, GroupKFold
from sklearn.pipeline import Pipeline

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
SMOLLM2 = "HuggingFaceTB/SmolLM2-135M-Instruct"
T5 = "google-t5/t5-small"
PASSAGE_WORDS = 60
ANSWER_TOKENS = 96
RESAMPLES = 5000


def medquad(data):
    """Yields the questions of Genetics Home Reference, each with the beginning of its answer. A group is a disease."""
    for file in sorted((data / "MedQuAD/3_GHR_QA").iterdir()):
        document = ElementTree.parse(file)
        for pair in document.iter("QAPair"):
            passage = " ".join(pair.findtext("Answer").split()[:PASSAGE_WORDS])
            yield {"group": document.findtext("Focus"), "text": pair.findtext("Question"), "target": passage}


def ener(data):
    """Yields the words of each sentence of 52 filings, with their entity tags. A group is a filing."""
    with open(data / "E-NER-Dataset/all.csv", newline="", encoding="utf-8") as file:
        rows = [row for row in csv.reader(file) if row]

    filing = 0
    for is_sentence, sentence in itertools.groupby(rows, key=lambda row: row[0] != ""):
        words, tags = map(list, zip(*sentence))
        if words[0] == "-DOCSTART-":
            filing += 1
        elif is_sentence:
            yield {"group": f"filing {filing}", "text": words, "target": tags}


def plain_english(data):
    """Yields passages of terms of service, each with its summary. A group is a summary, because many passages share theirs."""
    for record in json.loads((data / "legal_summarization/all_v1.json").read_bytes()).values():
        yield {"group": record["reference_summary"], "text": record["original_text"], "target": record["reference_summary"]}


def sentfin(data):
    """Yields the headlines that name one entity, such as a company, each with its sentiment. A group is an entity's name."""
    with open(data / "SEntFiN/SEntFiN.csv", newline="", encoding="utf-8") as file:
        for row in csv.DictReader(file):
            # The column looks like a dict of Python, but the apostrophes in its names are not escaped.
            decisions = re.findall(r"""['"](.+?)['"]: '(positive|neutral|negative)'""", row["Decisions"])
            if len(decisions) == 1:
                [(entity, sentiment)] = decisions
                yield {"group": entity.lower(), "text": row["Title"], "target": sentiment}


@dataclasses.dataclass
class Use:
    read: Callable  # DATA -> records with a group, a text and a target
    task: str
    training: int  # the number of records, including those of the validation set
    test: int
    base: str = MINILM
    settings: tuple = ()  # the recipe's keys that are not hyperparameters, as key=value

    @property
    def generates(self):
        return self.task in ("causal_lm", "seq2seq_lm")


USES = {
    "medical": Use(medquad, "embedding", training=400, test=500),
    "medical-answers": Use(medquad, "causal_lm", training=200, test=100, base=SMOLLM2),
    "legal": Use(ener, "token_cls", training=1000, test=1500),
    "legal-summaries": Use(plain_english, "seq2seq_lm", training=200, test=150, base=T5,
                           settings=('source_prefix="summarize: "', "excess_length_strategy=truncate")),
    "financial": Use(sentfin, "seq_cls", training=1000, test=2000),
}


def main(data, out, *names):
    for name in names or USES:
        use = USES[name]
        directory = pathlib.Path(out, name)

        training, test = split(use, pathlib.Path(data))
        write(directory / "training.jsonl", training)
        write(directory / "test.jsonl", test)

        sides = {"the default job": evaluate(use, directory, "default", train(use, directory, "default"))}
        if use.task == "embedding":
            sides["the untuned model"] = evaluate(use, directory, "untuned", use.base, *columns(use))
            sides["TF-IDF"] = search_by_words(test)
        elif use.generates:
            sides["the untuned model"] = evaluate(use, directory, "untuned", use.base, *columns(use))
            sides["the target of the nearest training text, by TF-IDF"] = copy_by_words(training, test)
            sides["the text's first sentence"] = [re.split(r"(?<=[.?]) ", text)[0] for text in column(test, "text")]
        else:
            frozen = train(use, directory, "frozen", "--method", "feature")
            sides["a linear model on the frozen embeddings"] = evaluate(use, directory, "frozen", frozen)
            sides["TF-IDF"] = (tag_by_words if use.task == "token_cls" else classify_by_words)(training, test)

        groups = set(column(test, "group"))
        print(f"\n{name}: {len(test)} test records in {len(groups)} groups\n\n{table(use, test, sides)}", flush=True)


def split(use, data):
    """Returns the training and the test records, which share neither a group nor a text."""
    groups = {}
    for record in {str(r["text"]).lower(): r for r in use.read(data)}.values():
        groups.setdefault(record["group"], []).append(record)

    shuffled = random.Random(1).sample(list(groups.values()), len(groups))
    training = [record for group in shuffled[0::2] for record in group]
    test = [record for group in shuffled[1::2] for record in group]

    if use.task == "embedding":  # The other passages of a group are the hardest to tell from the answer, so groups stay whole.
        return training[:use.training], test[:use.test]
    return random.Random(1).sample(training, use.training), random.Random(1).sample(test, use.test)


def write(file, records):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(json.dumps(record) + "\n" for record in records))


def column(records, name):
    return [record[name] for record in records]


def columns(use):
    """Returns the flags that tell carillon how to read the records."""
    settings = [word for setting in (f"task_type={use.task}", *use.settings) for word in ("--set", setting)]
    return ["--input", "text", "--output", "target", *settings]


def carillon(*args):
    subprocess.run(["carillon", *args], check=True, stdout=sys.stderr)


def train(use, directory, name, *flags):
    """Returns the directory of the finished run."""
    run = directory / name
    if not (run / "report.html").exists():
        carillon("train", directory / "training.jsonl", "--base", use.base, *columns(use), "--split-by", "group", "--out", run, *flags)
    return run


def evaluate(use, directory, name, *model):
    """Returns the class, tags or answer for each test record, or for a search whether the first passage is the right one."""
    file = directory / f"{name}.jsonl"
    if not file.exists():
        length = ["--max-new-tokens", str(ANSWER_TOKENS)] if use.generates else []
        carillon("eval", *model, directory / "test.jsonl", "--out", file, *length)

    records = [json.loads(line) for line in file.read_bytes().splitlines()]
    if use.generates:
        return column(records, "answer")
    return column(records, "accuracy_at_1" if use.task == "embedding" else "prediction")


def search_by_words(test):
    """Returns for each question whether its passage is the nearest, by the cosine of TF-IDF vectors."""
    passages = np.unique(column(test, "target"))
    vectorizer = TfidfVectorizer(sublinear_tf=True).fit(passages)

    cosines = vectorizer.transform(column(test, "text")) @ vectorizer.transform(passages).T
    return passages[cosines.toarray().argmax(axis=1)] == column(test, "target")


def copy_by_words(training, test):
    """Returns for each test text the target of the nearest training text, by the cosine of TF-IDF vectors."""
    vectorizer = TfidfVectorizer(sublinear_tf=True).fit(column(training, "text"))

    cosines = vectorizer.transform(column(test, "text")) @ vectorizer.transform(column(training, "text")).T
    return [training[i]["target"] for i in cosines.toarray().argmax(axis=1)]


def classify_by_words(training, test):
    """Returns the classes that logistic regression on TF-IDF predicts. Cross-validation chooses its settings."""
    pipeline = Pipeline([("words", TfidfVectorizer(sublinear_tf=True)), ("linear", LogisticRegression(max_iter=1000))])
    grid = {"words__ngram_range": [(1, 1), (1, 2)], "linear__C": [3, 30], "linear__class_weight": [None, "balanced"]}

    search = GridSearchCV(pipeline, grid, scoring="f1_macro", cv=GroupKFold(3))
    search.fit(column(training, "text"), column(training, "target"), groups=column(training, "group"))
    return search.predict(column(test, "text"))


def tag_by_words(training, test):
    """Returns the tags that logistic regression predicts from the TF-IDF of a word's character n-grams and of its neighbors."""
    def features(words):
        padded = ["", "", *words, "", ""]
        for i, word in enumerate(words):
            grams = [f" {word} "[start:start + n] for n in (2, 3, 4) for start in range(len(word) + 3 - n)]
            yield grams + [f"{k}:{feature}" for k, w in enumerate(padded[i:i + 5]) for feature in (w.lower(), w[:1].isupper())]

    model = Pipeline([("words", TfidfVectorizer(analyzer=list)), ("linear", LogisticRegression(C=30, max_iter=1000))])
    model.fit([f for r in training for f in features(r["text"])], [tag for r in training for tag in r["target"]])
    return [model.predict(features(r["text"])).tolist() for r in test]


def table(use, test, sides):
    """Returns as Markdown the scores of each side, and the lead of the first side with its paired 95 % interval."""
    weights = bootstrap(column(test, "group"))
    scored = {title: scores(use, test, predictions, weights) for title, predictions in sides.items()}
    ours = next(iter(scored.values()))

    rows = ["| |" + "".join(f" {metric} | the job's lead |" for metric in ours), "|---|" + "---|---|" * len(ours)]
    for title, theirs in scored.items():
        row = f"| {title} |"
        for metric, values in theirs.items():
            lead = ours[metric] - values
            low, high = np.percentile(lead[1:], [2.5, 97.5])

            row += f" {values[0]:.3f} |"
            row += " |" if theirs is ours else f" {lead[0]:.3f} ({low:.3f} to {high:.3f}) |"
        rows.append(row)
    return "\n".join(rows)


def bootstrap(groups):
    """Returns how often each record occurs in each resample of whole groups, as [1 + RESAMPLES, records]. Row 0 is the test set."""
    names, index = np.unique(groups, return_inverse=True)
    once = np.ones(len(names))

    drawn = np.random.default_rng(0).multinomial(len(names), once / len(names), size=RESAMPLES)
    return np.vstack([once, drawn])[:, index]


def scores(use, test, predictions, weights):
    """Returns the value of each metric for each row of the weights."""
    if use.task == "embedding":
        return {"accuracy@1": weights @ predictions / weights.sum(axis=1)}

    if use.generates:
        scorer = RougeScorer(["rougeL"])
        rouge = [scorer.score(r["target"], answer)["rougeL"].fmeasure for r, answer in zip(test, predictions, strict=True)]
        return {"ROUGE-L": weights @ rouge / weights.sum(axis=1)}

    if use.task == "token_cls":
        pairs = [(set(get_entities(r["target"])), set(get_entities(tags))) for r, tags in zip(test, predictions)]
        right = [len(actual & predicted) for actual, predicted in pairs]
        both = [len(actual) + len(predicted) for actual, predicted in pairs]
        return {"entity F1": 2 * (weights @ right) / (weights @ both)}

    targets = np.array(column(test, "target"))
    classes = np.unique(targets)
    actual = targets[:, None] == classes  # [records, classes]
    predicted = np.array(predictions)[:, None] == classes

    right = weights @ (actual & predicted)
    f1 = 2 * right / (weights @ actual + weights @ predicted)
    return {"accuracy": right.sum(axis=1) / weights.sum(axis=1), "macro F1": f1.mean(axis=1)}


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
