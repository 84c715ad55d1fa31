"""Measures the preparation of large datasets of chats, beside the library datasets, and prints a Markdown table.

    data.py CARILLON DATA OUT [BEFORE]

DATA has the files that synthetic.py reads. OUT keeps the generated files for the next run, and needs 10 GB. BEFORE is another build of
Carillon to compare with. With CHATS=N in the environment, it only times the preparation of N chats in each format. REPEATS is the number
of runs.
"""
import os
import re
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

import synthetic

REPEATS = int(os.environ.get("REPEATS", 3))
CHATS = int(os.environ.get("CHATS", 100_000))

# It prints the CPU seconds of loading and mapping, without the imports.
PEER = """
import sys, tempfile, time
import datasets
from transformers import AutoTokenizer

tok = AutoTokenizer.from_pretrained(sys.argv[1])
def tokenize(batch):
    texts = tok.apply_chat_template(batch["messages"], tokenize=False)
    return {"input_ids": tok(texts, add_special_tokens=False, return_attention_mask=False)["input_ids"]}

datasets.disable_progress_bars()
with tempfile.TemporaryDirectory() as cache:
    start = time.process_time()
    path = sys.argv[2]
    if path.endswith(".saved"):
        d = datasets.load_from_disk(path)
    else:
        d = datasets.load_dataset("json" if path.endswith(".jsonl") else "parquet", data_files=path, split="train", cache_dir=cache)

    # Without a name of its own, the result would be cached in a saved directory, and the next run would find it there.
    d.map(tokenize, batched=True, remove_columns=d.column_names, cache_file_name=cache + "/mapped.arrow")
    print(time.process_time() - start)
"""

CONVERT = """
import sys, tempfile
import datasets

with tempfile.TemporaryDirectory() as cache:
    d = datasets.Dataset.from_json(sys.argv[1], cache_dir=cache)
    (d.to_parquet if sys.argv[2] == "parquet" else d.save_to_disk)(sys.argv[3])
"""


def measure(*command):
    """Runs a command, and returns its CPU seconds, its peak memory in GB, and its output."""
    with open(out / "log", "w+") as log:
        process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)
        _, status, usage = os.wait4(process.pid, 0)
        log.seek(0)
        output = log.read()

    if status != 0:
        sys.exit(f"{command[:3]} has failed:\n{output[-2000:]}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e9, output


def preview(program, file, *flags, cached=False):
    if not cached:
        shutil.rmtree(out / "cache" / "carillon" / "datasets", ignore_errors=True)
    return measure("env", f"XDG_CACHE_HOME={out / 'cache'}", program, "preview", file, "--base", model, *flags)


def chats(count):
    """Returns the file of the first chats."""
    path = out / f"chats-{count}.jsonl"
    if not path.exists():
        partial = path.with_suffix(".partial")
        synthetic.Writer(data).write_chats(partial, count)
        partial.rename(path)
    return path


def converted(source, kind):
    """Returns the chats of a file as datasets writes them. kind is parquet, or saved for a directory of Arrow files."""
    path = source.with_suffix("." + kind)
    if not path.exists():
        partial = source.with_suffix(f".{kind}-partial")
        measure(sys.executable, "-c", CONVERT, source, kind, partial)
        partial.rename(path)
    return path


def stored_bytes_per_token():
    store = out / "store"
    for old in (store, out / "run"):
        shutil.rmtree(old, ignore_errors=True)

    output = measure(
        "env", f"XDG_CACHE_HOME={out / 'cache'}", carillon, "train", chats(100_000), "--base", model, "--out", out / "run", "--store", store,
        "--set", "max_steps=1", "--set", "val_set_size=0", "--set", "watch=none", "--batch-size", "1",
    )[2]
    tokens = int(re.search(r"^training .*?([\d,]+) tokens", output, re.MULTILINE)[1].replace(",", ""))
    return sum(f.stat().st_size for f in (store / "shards").rglob("*") if f.is_file()) / tokens


def row(what, result):
    print(f"| {what} | {result} |", flush=True)


def compare_preparing(what, path):
    """Prints the time of preparing a dataset beside the peer's, and that of the next command on it."""
    median = statistics.median

    runs = []
    for _ in range(REPEATS):
        peer = float(measure(sys.executable, "-c", PEER, model, path)[2].split()[-1])
        first = preview(carillon, path)[0]
        runs.append((peer, first, preview(carillon, path, cached=True)[0]))

    peer, first, second = (median(column) for column in zip(*runs))
    row(f"preparing {what}, beside `datasets.map`", f"{median(f / p for p, f, _ in runs):.2f} ({first:.1f} s and {peer:.1f} s)")
    row("the next command on them, beside the first", f"{median(s / f for _, f, s in runs):.3f} ({second:.1f} s)")


def main():
    median = statistics.median
    print(f"| CPU seconds: medians of {REPEATS} alternating runs | |\n|---|---|")

    source = chats(CHATS)
    compare_preparing(f"{CHATS:,} chats", source)
    compare_preparing("them from Parquet", converted(source, "parquet"))
    compare_preparing("them from Arrow", converted(source, "saved"))
    if "CHATS" in os.environ:
        return

    for name, program in (("", carillon), (", before", before)):
        if program:
            limited = [preview(program, chats(300_000), "--limit", "100") for _ in range(REPEATS)]
            row(f"`preview --limit 100` of 300,000 chats{name}", f"{median(r[0] for r in limited):.1f} s, {max(r[1] for r in limited):.2f} GB")

    seconds, memory, _ = preview(carillon, chats(1_000_000))
    row("a million chats, one run", f"{seconds:.0f} s, {memory:.2f} GB")
    row("stored bytes for a token of chats", f"{stored_bytes_per_token():.2f}")


if __name__ == "__main__":
    if len(sys.argv) not in (4, 5):
        sys.exit(__doc__)

    carillon, data, out = (Path(arg).resolve() for arg in sys.argv[1:4])
    before = sys.argv[4] if len(sys.argv) == 5 else None
    model = out / "tiny"

    out.mkdir(parents=True, exist_ok=True)
    if not model.exists():
        synthetic.write_tiny_model(model)
    main()
