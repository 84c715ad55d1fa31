"""inputs.py DATA OUT: writes the datasets of make bench SUITE=jobs that are made from public data. DATA is as for make quality."""

import csv
import json
import random
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

type Record = dict[str, str]


def read(path: Path) -> list[Record]:
    return [json.loads(line) for line in path.read_bytes().splitlines()]


def exchange(question: str, answer: str) -> list[Record]:
    return [{"role": "user", "content": question}, {"role": "assistant", "content": answer}]


def intents(data: Path) -> Iterator[object]:
    """Short chats behind one long system prompt."""
    records = read(data / "objectives/banking77-train.jsonl")
    labels = ", ".join(sorted({record["label"] for record in records}))
    system = {"role": "system", "content": f"Name the customer's intent. Choose one of: {labels}"}

    for record in records[:400]:
        yield {"messages": [system, *exchange(record["text"], record["label"])]}


def conversations(data: Path) -> Iterator[object]:
    """Chats of 2 to 12 exchanges."""
    records = read(data / "objectives/polite-pairs-train.jsonl")
    for _ in range(200):
        chosen = random.sample(records, random.randint(2, 12))
        yield {"messages": [message for record in chosen for message in exchange(record["prompt"], record["chosen"])]}


def preferences(data: Path) -> Iterator[object]:
    """Two short answers to an abstract."""
    for record in read(data / "uses/pubmedqa-train.jsonl")[:200]:
        prompt = f"{record['context']}\n{record['question']}"
        yield {"prompt": prompt, "chosen": "Yes, the study supports that.", "rejected": "No idea."}


def summaries(data: Path) -> Iterator[object]:
    for record in read(data / "uses/legal-summaries.jsonl"):
        yield {"source": record["original_text"], "target": record["reference_summary"]}


def pages(data: Path) -> Iterator[object]:
    """Texts of a few hundred tokens, with arbitrary classes."""
    with open(data / "uses/beige-book.csv", newline="") as file:
        passages = [row["text"] for row in csv.DictReader(file)]

    for i in range(300):
        yield {"text": " ".join(random.sample(passages, random.randint(2, 8))), "label": ["up", "down"][i % 2]}


def news(data: Path) -> Iterator[object]:
    for line in (data / "agnews/train.tsv").read_text().splitlines()[:600]:
        yield {"text": line.partition("\t")[0]}


def reports(data: Path) -> Iterator[object]:
    """One plain text, which fills long rows."""
    yield {"text": "\n\n".join(record["text"] for record in read(data / "uses/fomc-statements.jsonl"))}


def write(path: Path, records: Iterable[object]) -> None:
    path.write_text("".join(json.dumps(record) + "\n" for record in records))


if __name__ == "__main__":
    source, out = map(Path, sys.argv[1:])
    out.mkdir(parents=True, exist_ok=True)
    random.seed(1)

    for dataset in (intents, conversations, preferences, summaries, pages, news, reports):
        write(out / f"{dataset.__name__}.jsonl", dataset(source))
    write(out / "answers.jsonl", read(source / "objectives/medquad-pairs-train.jsonl"))
