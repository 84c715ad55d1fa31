"""commands.py PROGRAMS DATA OUT [ROWS [PAIRS]]: times the commands that users call, beside the obvious Python in float32.

PROGRAMS is a directory with carillon and api, DATA is as for make quality, and ROWS is a regular expression.

Carillon's times are those of whole commands, with compiled programs in the cache, or of requests to a running server. Python's
include loading the model where Carillon's do, but never its imports.
"""

import concurrent.futures
import contextlib
import functools
import itertools
import json
import re
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import inputs
import peft
import torch
import transformers

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
SMOLLM = "HuggingFaceTB/SmolLM2-135M-Instruct"
ANSWER_TOKENS = 24

type Chat = list[dict[str, str]]


class Row(NamedTuple):
    title: str
    ours: Callable[[], object]
    theirs: Callable[[], object]


class Took(NamedTuple):
    """The result of a side that has timed itself."""

    seconds: float


def carillon(*args: object) -> None:
    subprocess.run([PROGRAMS / "carillon", *map(str, args)], check=True, stdout=subprocess.DEVNULL)


def written(name: str, records: list[Any]) -> Path:
    inputs.write(OUT / name, records)
    return OUT / name


@functools.cache
def news() -> list[dict[str, str]]:
    rows = (line.split("\t") for line in (DATA / "agnews/train.tsv").read_text().splitlines())
    return [{"text": row[0], "label": row[1]} for row in rows if len(row) == 2]


@functools.cache
def questions() -> list[Chat]:
    records = inputs.read(DATA / "objectives/polite-pairs-train.jsonl")
    return [[{"role": "user", "content": record["prompt"]}] for record in records]


def trained(name: str, data: Path, base: str, *settings: str) -> Path:
    """Returns a run of a few steps. It is trained only if OUT lacks it."""
    if not (OUT / name / "adapter").exists():
        keys = [argument for key in ("max_steps=2", "watch=none", "eval_steps=0", *settings) for argument in ("--set", key)]
        carillon("train", data, "--base", base, "--out", OUT / name, *keys)
    return OUT / name


def classifier() -> Path:
    return trained("news", written("news.jsonl", news()[:400]), MINILM, "pooling=none")


def assistant() -> Path:
    return trained("chats", Path("recipes/data/chats.jsonl"), SMOLLM, "val_set_size=0")


def merged(kind: Any, base: str, run: Path, **config: object) -> Any:
    model = kind.from_pretrained(base, dtype=torch.float32, **config)
    return peft.PeftModel.from_pretrained(model, run / "adapter").eval().merge_and_unload()


@torch.inference_mode()
def encode(model: Any, tokenizer: Any, texts: list[str], batch_size: int) -> None:
    for batch in itertools.batched(texts, batch_size, strict=False):
        model(**tokenizer(list(batch), padding=True, truncation=True, return_tensors="pt"))


def answer(model: Any, tokenizer: Any, chats: list[Chat], batch_size: int, tokens: int = ANSWER_TOKENS) -> None:
    for batch in itertools.batched(chats, batch_size, strict=False):
        prompts = tokenizer.apply_chat_template(list(batch), add_generation_prompt=True, padding=True, return_tensors="pt")
        model.generate(**prompts, max_new_tokens=tokens, do_sample=False)


def chat_model() -> tuple[Any, Any]:
    model = transformers.AutoModelForCausalLM.from_pretrained(SMOLLM, dtype=torch.float32)
    return model, transformers.AutoTokenizer.from_pretrained(SMOLLM, padding_side="left")


def classifying(command: str, count: int) -> Row:
    records = news()[1000 : 1000 + count]
    file = written(f"news-{count}.jsonl", records)

    def theirs() -> None:
        model = merged(transformers.AutoModelForSequenceClassification, MINILM, classifier(), num_labels=4)
        encode(model, transformers.AutoTokenizer.from_pretrained(MINILM), sorted((r["text"] for r in records), key=len), 32)

    return Row(f"`{command}`, {count} texts", lambda: carillon(command, classifier(), file), theirs)


def generating(count: int) -> Row:
    chats = sorted(questions()[:count], key=lambda chat: len(chat[0]["content"]))
    file = written(f"questions-{count}.jsonl", [{"prompt": chat[0]["content"]} for chat in chats])

    return Row(
        f"`predict`, {count} answers",
        lambda: carillon("predict", SMOLLM, file, "--max-new-tokens", ANSWER_TOKENS),
        lambda: answer(*chat_model(), chats, 16),
    )


def exporting(title: str, run: Callable[[], Path], load: Callable[[Path], Any], probes: bool) -> Row:
    out = OUT / "exported"

    def ours() -> None:
        if probes:
            carillon("export", run(), "--format", "merged", "--out", out)
        else:
            subprocess.run([PROGRAMS / "api", "export", run(), out], check=True)
        shutil.rmtree(out)

    def theirs() -> None:
        load(run()).save_pretrained(out)
        shutil.rmtree(out)

    return Row(f"`export`, {title}", ours, theirs)


def calling(count: int, at_once: int) -> Row:
    texts = [record["text"] for record in news()[1000 : 1000 + count]]

    def ours() -> Took:
        command = [PROGRAMS / "api", "predict", classifier(), str(at_once)]
        return Took(float(subprocess.check_output(command, input=json.dumps(texts), text=True)))

    def theirs() -> Took:
        model = merged(transformers.AutoModelForSequenceClassification, MINILM, classifier(), num_labels=4)
        tokenizer = transformers.AutoTokenizer.from_pretrained(MINILM)
        return Took(seconds(lambda: encode(model, tokenizer, sorted(texts, key=len), min(at_once, 32))))

    return Row(f"`Model.Predict`, {count} texts, {at_once} in a call", ours, theirs)


def trainable(method: str) -> tuple[Any, Any]:
    """Returns the classifier and its optimizer."""
    model = transformers.AutoModelForSequenceClassification.from_pretrained(MINILM, num_labels=4)
    if method == "lora":
        model = peft.PeftModel.from_pretrained(model, classifier() / "adapter", is_trainable=True)
    return model, torch.optim.AdamW([p for p in model.parameters() if p.requires_grad])


def train_step(model: Any, optimizer: Any) -> None:
    tokenizer = transformers.AutoTokenizer.from_pretrained(MINILM)
    batch = tokenizer([record["text"] for record in news()[:8]], padding=True, return_tensors="pt")
    model(**batch, labels=torch.arange(8) % 4).loss.backward()
    optimizer.step()


def save_state(model: Any, optimizer: Any) -> None:
    model.save_pretrained(OUT / "state")
    torch.save(optimizer.state_dict(), OUT / "state/optimizer.pt")


def fresh_run(method: str, steps: int, *settings: str) -> list[object]:
    """Returns the arguments that train a new run in OUT/fresh."""
    shutil.rmtree(OUT / "fresh", ignore_errors=True)
    keys = (f"method={method}", f"max_steps={steps}", "batch_size=8", "val_set_size=0", "pooling=none", *settings)
    data = written("news.jsonl", news()[:400])
    return ["train", data, "--base", MINILM, "--out", OUT / "fresh", *(argument for key in keys for argument in ("--set", key))]


def until_next_step(*args: object) -> Took:
    """Trains the run in OUT/fresh until it has ended a step, and then stops it as Ctrl-C does."""
    metrics = OUT / "fresh/metrics.jsonl"

    def steps() -> int:
        return metrics.read_text().count("\n") if metrics.exists() else 0

    before = steps()
    start = time.perf_counter()
    with subprocess.Popen([PROGRAMS / "carillon", *map(str, args)], stdout=subprocess.DEVNULL) as process:
        while steps() <= before:
            if process.poll() is not None:
                sys.exit("the run has ended before its next step")
            time.sleep(0.005)

        took = Took(time.perf_counter() - start)
        process.send_signal(signal.SIGINT)
    return took


def saving(method: str, steps: int) -> Row:
    """Carillon saves in the background, so its time is the difference between runs with and without checkpoints."""

    def run_with(save_steps: int) -> tuple[float, int]:
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        carillon(*fresh_run(method, steps, f"save_steps={save_steps}", f"save_total_limit={steps}"))
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before, len(list(OUT.glob("fresh/**/manifest-*.json")))

    def ours() -> Took:
        (more_seconds, more), (fewer_seconds, fewer) = run_with(1), run_with(steps)
        return Took((more_seconds - fewer_seconds) / (more - fewer))

    def theirs() -> Took:
        state = trainable(method)
        train_step(*state)
        shutil.rmtree(OUT / "state", ignore_errors=True)  # Trainer, too, writes new files for each checkpoint.

        start = time.process_time()
        save_state(*state)
        return Took(time.process_time() - start)

    return Row(f"a checkpoint of MiniLM, `{method}`, in CPU time", ours, theirs)


def resuming(method: str) -> Row:
    """Both sides load a checkpoint, and are timed until the end of the next step."""

    def ours() -> Took:
        until_next_step(*fresh_run(method, 200))
        return until_next_step("train", OUT / "fresh", "--resume")

    def theirs() -> Took:
        state = trainable(method)
        train_step(*state)
        save_state(*state)

        start = time.perf_counter()
        model, optimizer = trainable(method)
        optimizer.load_state_dict(torch.load(OUT / "state/optimizer.pt"))
        train_step(model, optimizer)
        return Took(time.perf_counter() - start)

    return Row(f"resuming MiniLM, `{method}`", ours, theirs)


def commands() -> Iterator[Row]:
    for count in (20, 2000):
        yield classifying("predict", count)
        yield classifying("eval", count)
    for count in (2, 64):
        yield generating(count)

    yield calling(160, 1)
    yield calling(2000, 2000)
    for method in ("lora", "full"):
        yield saving(method, 12)
        yield resuming(method)

    small = functools.partial(merged, transformers.AutoModelForSequenceClassification, MINILM, num_labels=4)
    large = functools.partial(merged, transformers.AutoModelForCausalLM, SMOLLM)
    yield exporting("MiniLM, without probes", classifier, small, probes=False)
    yield exporting("SmolLM2, without probes", assistant, large, probes=False)
    yield exporting("SmolLM2, by default", assistant, large, probes=True)


@contextlib.contextmanager
def server() -> Iterator[Callable[..., None]]:
    """Yields a function that sends requests from several clients."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def post(route: str, body: object) -> None:
        request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/{route}", json.dumps(body).encode())
        with opener.open(request) as response:
            response.read()

    def send(route: str, bodies: list[object], clients: int) -> None:
        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            list(pool.map(functools.partial(post, route), bodies))

    arguments = ["serve", f"chat={SMOLLM}", f"embed={MINILM}", "--dir", str(OUT / "server"), "--listen", f"127.0.0.1:{port}"]
    with subprocess.Popen([PROGRAMS / "carillon", *arguments], stdout=subprocess.DEVNULL) as process:
        try:
            deadline = time.monotonic() + 600
            while True:
                with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                    break
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit("the server has not started")
                time.sleep(0.05)
            yield send
        finally:
            process.terminate()


def requests(send: Callable[..., None]) -> Iterator[Row]:
    model, tokenizer = chat_model()

    def chatting(title: str, chats: list[Chat], clients: int, tokens: int = ANSWER_TOKENS) -> Row:
        bodies = [{"model": "chat", "messages": chat, "max_tokens": tokens} for chat in chats]
        return Row(
            f"`serve`, {title}",
            lambda: send("chat/completions", bodies, clients),
            lambda: answer(model, tokenizer, chats, clients, tokens),
        )

    long_prompts: list[Any] = list(itertools.islice(inputs.intents(DATA), 2))
    yield chatting("4 chats in turn", questions()[:4], 1)
    yield chatting("16 chats at once", questions()[:16], 16)
    yield chatting("2 prompts of about 576 tokens", [record["messages"][:2] for record in long_prompts], 1, tokens=1)

    encoder = transformers.AutoModel.from_pretrained(MINILM), transformers.AutoTokenizer.from_pretrained(MINILM)
    texts = [record["text"] for record in news()[1000:1160]]
    bodies = [{"model": "embed", "input": [text]} for text in texts]

    for clients in (1, 16):
        yield Row(
            f"`serve`, 160 embeddings, {clients} at once",
            functools.partial(send, "embeddings", bodies, clients),
            functools.partial(encode, *encoder, texts, clients),
        )


def seconds(work: Callable[[], object]) -> float:
    start = time.perf_counter()
    result = work()
    return result.seconds if isinstance(result, Took) else time.perf_counter() - start


def measure(row: Row, pairs: int) -> str:
    """Returns a row of the table. A first pair fills the caches of both sides, and is not counted."""
    times = [(seconds(row.ours), seconds(row.theirs)) for _ in range(1 + pairs)][1:]
    ours, theirs = (statistics.median(side) for side in zip(*times, strict=True))
    ratio = statistics.median(a / b for a, b in times)
    return f"| {row.title} | {ours:.2f} s | {theirs:.2f} s | {ratio:.2f} |"


def main(only: str = ".", pairs: str = "5") -> None:
    OUT.mkdir(parents=True, exist_ok=True)
    transformers.logging.set_verbosity_error()
    transformers.logging.disable_progress_bar()

    print("| | Carillon | Python | ratio |\n|---|---|---|---|")
    with server() as send:
        for row in itertools.chain(commands(), requests(send)):
            if re.search(only, row.title):
                print(measure(row, int(pairs)), flush=True)


if __name__ == "__main__":
    PROGRAMS, DATA, OUT = map(Path, sys.argv[1:4])
    main(*sys.argv[4:])
