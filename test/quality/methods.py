"""Runs `carillon compare` with the six methods and their defaults, for one BERT, one GPT and one T5. Prints the tables of
docs/guides/methods.md, and draws their plot as OUT/method-scores.svg. The times need an idle machine.
Finished comparisons are kept in OUT, so an interrupted pass continues; a changed binary repeats them."""
import argparse
import dataclasses
import json
import pathlib
import shutil

from matplotlib import pyplot

from runs import Carillon, Results, write_records
from tasks import MINILM, T5, TASKS

METHODS = "full", "lora", "adapter", "prompt", "prefix", "feature"


@dataclasses.dataclass(frozen=True)
class Comparison:
    title: str
    base: str
    task: str  # a key of TASKS, whose first sample is trained on
    kind: str  # Carillon's dataset type
    metric: str
    validation_size: int
    seeds: int = 1


COMPARISONS = {
    "bert": Comparison("MiniLM on PhraseBank", MINILM, "phrasebank", "classification", "accuracy", validation_size=500, seeds=3),
    "gpt": Comparison("DistilGPT2 on E2E", "distilbert/distilgpt2", "e2e", "prompt_completion", "rougeL", validation_size=100),
    "t5": Comparison("T5 small on E2E", T5, "e2e", "seq2seq", "rougeL", validation_size=100),
}


def first_reference(record):
    """A test record of E2E has all references of its source, whereas a validation record has one."""
    return {**record, "label": record["label"][0]} if isinstance(record["label"], list) else record


def write_recipe(data, comparison, directory):
    train, test = TASKS[comparison.task].split(data, 1)
    write_records(directory / "train.jsonl", train)
    write_records(directory / "validation.jsonl", map(first_reference, test[:comparison.validation_size]))

    columns = {"type": comparison.kind, "input": "text", "output": "label"}
    recipe = {
        "base_model": comparison.base,
        "method": "lora",
        "datasets": [{"path": "train.jsonl", **columns}],
        "test_datasets": [{"path": "validation.jsonl", **columns}],
    }
    (directory / "recipe.yaml").write_text(json.dumps(recipe))


def compare(args, name):
    """Returns the table of `carillon compare --json`, with the bytes that a dry run predicts for each of two nodes."""
    comparison = COMPARISONS[name]
    directory = args.out / f"methods-{name}"
    shutil.rmtree(directory, ignore_errors=True)
    write_recipe(args.data, comparison, directory)

    def run(verb, *flags):
        return json.loads(args.carillon.run(directory, verb, "recipe.yaml", "--json", *flags))

    table = run("compare", "--method", ",".join(METHODS), "--seeds", str(comparison.seeds), "--metric", comparison.metric,
                "--out", "runs")

    for row in table["rows"]:
        if "failed" in row:
            raise RuntimeError(f"{row['method']} failed on {name}: {row['failed']}")
        if "learning_rate" in row:  # Baselines and fitted classifiers run no steps.
            row["sent"] = run("train", "--method", row["method"], "--nodes", "2", "--dry-run")["bytes_sent_per_step"]
    return table


def size(count):
    """Formats a number of bytes with two or three significant digits, or returns an empty cell."""
    for unit, scale in ("GB", 1e9), ("MB", 1e6), ("kB", 1e3):
        if count >= scale:
            return f"{count / scale:.{int(count < 10 * scale)}f} {unit}"
    return ""


def print_table(comparison, table):
    print(f"\n| {comparison.title} | Trainable | {table['metric']} (95% interval) | Time | Memory | File | Sent per step, at most |")
    print("|---" * 7 + "|")

    for row in table["rows"]:
        score = f"{row['quality']:.3f}"
        if "high" in row:
            score += f" ({row.get('low', 0):.3f} to {row['high']:.3f})"

        if row.get("baseline"):
            cells = row["method"], "", score, "", "", "", ""
        else:
            sizes = (size(row.get(key, 0)) for key in ("peak_bytes", "file_bytes", "sent"))
            cells = f"`{row['method']}`", f"{row['trainable_parameters']:,}", score, f"{row['seconds']:.0f} s", *sizes
        print(f"| {' | '.join(cells)} |")


def plot(tables, file):
    """Draws each method's score and interval, and the best baseline as a dashed line."""
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "methods", "font.family": "sans-serif"})
    figure, [panels] = pyplot.subplots(1, len(tables), figsize=(3 * len(tables), 2.8), sharey=True, squeeze=False, layout="constrained")

    for panel, (name, table) in zip(panels, tables.items()):
        rows = {row["method"]: row for row in table["rows"]}
        for method in reversed(METHODS):
            row = rows[method]
            if "high" in row:
                panel.plot([row.get("low", 0), row["high"]], [method, method], color="#b45f06")
            panel.plot(row["quality"], method, "o", color="#b45f06")

        baseline = max((row for row in table["rows"] if row.get("baseline")), key=lambda row: row["quality"])
        panel.axvline(baseline["quality"], color="#5f6368", linestyle="--", linewidth=1)
        panel.set(title=COMPARISONS[name].title, xlabel=f"{table['metric']}; dashed: {baseline['method']}")
        panel.locator_params(axis="x", nbins=4)
        panel.spines[["top", "right"]].set_visible(False)

    figure.savefig(file, metadata={"Date": None, "Creator": None})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=Carillon, required=True, help="the binary")
    parser.add_argument("--models", nargs="+", choices=COMPARISONS, default=COMPARISONS, help="run only these comparisons")
    args = parser.parse_args()

    args.out.mkdir(parents=True, exist_ok=True)
    results = Results(args.out / "methods.jsonl")

    tables = {}
    for name in args.models:
        tables[name] = results.get(lambda: compare(args, name), model=name, binary=args.carillon.hash)
        print_table(COMPARISONS[name], tables[name])
    plot(tables, args.out / "method-scores.svg")


if __name__ == "__main__":
    main()
