"""Compares default hyperparameters with alternatives, by the test score of runs that share their data and their seed.
Exits with 1 if a default is worse than its alternative by more than the spread of the seeds, or if compression costs more than 0.001
of loss. Finished runs are kept in OUT, and an interrupted run resumes from its checkpoint."""
import argparse
import dataclasses
import json
import pathlib
import random
import statistics
import sys
from collections.abc import Callable

from huggingface_hub import snapshot_download
from safetensors.numpy import load_file, save_file
from tokenizers import ByteLevelBPETokenizer, Tokenizer

import tasks
from runs import Carillon, Results, read_records, write_records

CHAT_MODEL = dict(base_model=tasks.SMOLLM2, chat_template="chatml", method="lora")
SENTENCE_TASKS = ("banking77", "trec", "goemotions", "stsb")
SMALL_DECODER = dict(base_model="../distilgpt2", val_set_size=0)
TINY_DECODER = dict(base_model="../tiny/run/model", val_set_size=0)
SHORT_RUN = dict(val_set_size=0, num_epochs=1, batch_size=8)


def split(records, train, test):
    random.Random(0).shuffle(records)
    assert len(records) >= train + test, f"only {len(records)} records"
    return records[test:test + train], records[:test]


def distilgpt2():
    return pathlib.Path(snapshot_download("distilbert/distilgpt2", allow_patterns=["config.json", "tokenizer.json", "model.safetensors"]))


def texts_of(data, *names):
    return sorted({r["text"].strip() for name in names for part in tasks.TASKS[name].read(data) for r in part or []})


def sentences(data, count, length=8):
    """Questions, comments and captions that fit a length with their EOS. They are short so that a CPU can train on enough of them."""
    tokenizer = Tokenizer.from_file(str(distilgpt2() / "tokenizer.json"))
    return split([{"text": text} for text in texts_of(data, *SENTENCE_TASKS) if len(tokenizer.encode(text)) < length], count, 800)


def phrases(data, count):
    """The shortest of those sentences and of SST-2's phrases. The phrases overlap each other, so only sentences are tested on."""
    _, test = sentences(data, 0, length=12)
    tested = {r["text"] for r in test}
    shortest = sorted((text for text in texts_of(data, "sst2", *SENTENCE_TASKS) if text not in tested), key=len)[:count]
    return split([{"text": text} for text in shortest], count, 0)[0], test


def chats(data, count):
    """The 260 shortest of LLaMA-Factory's sample of Alpaca."""
    records = json.loads((data / "chats/alpaca_en_demo.json").read_text())
    turns = {f"{r['instruction']}\n{r['input']}".strip(): r["output"] for r in records}
    shortest = sorted(turns.items(), key=lambda turn: len("".join(turn)))[:260]
    return split([{"messages": [dict(role="user", content=q), dict(role="assistant", content=a)]} for q, a in shortest], count, 60)


def persona(_, count):
    """The made-up chats of the demo."""
    return split(read_records(pathlib.Path(__file__).parents[2] / "recipes/data/bell.jsonl"), count, 20)


def phrasebank(data, count):
    return split(tasks.TASKS["phrasebank"].read(data)[0], count, 500)


def emotions(data, count):
    """The comments of GoEmotions that have one label. Its 28 classes have a long tail."""
    records = [dict(r, label=r["label"][0]) for r in tasks.TASKS["goemotions"].read(data)[0] if len(r["label"]) == 1]
    train, test = split(records, count, 1500)
    known = {r["label"] for r in train}
    return train, [r for r in test if r["label"] in known]


def restaurants(data, count):
    return split([dict(prompt=r["text"], completion=r["label"]) for r in tasks.TASKS["e2e"].read(data)[0]], count, 100)


def descriptions(data, count):
    train, test = restaurants(data, count)
    return train, test[:40]


def summaries(data, count):
    return ([dict(source=r["prompt"], target=r["completion"]) for r in part] for part in descriptions(data, count))


def sentiments(data, count):
    return split(tasks.TASKS["phrasebank"].read(data)[0], count, 150)


def preferences(data, count):
    return split(tasks.short_preferences(data), count, 40)


@dataclasses.dataclass
class Job:
    read: Callable  # (DATA, records) -> (records to train on, records to test on)
    records: int
    keys: dict  # of the recipe
    backend: str = "cpu"
    metric: str = "loss"  # any other is better if higher


JOBS = {
    "chats": Job(chats, 200, CHAT_MODEL),
    "few-chats": Job(chats, 50, CHAT_MODEL),
    "persona": Job(persona, 60, CHAT_MODEL),
    "lora": Job(sentences, 4000, dict(SMALL_DECODER, method="lora")),
    "lora-32": Job(sentences, 4000, dict(SMALL_DECODER, method="lora", batch_size=32)),
    "full": Job(phrases, 64000, dict(TINY_DECODER, method="full")),
    "classifier": Job(phrasebank, 300, dict(base_model=tasks.MINILM, method="lora")),
    "long-tail": Job(emotions, 600, dict(base_model=tasks.MINILM, method="lora"), metric="macro_f1"),
    "prompt": Job(restaurants, 200, dict(base_model="distilbert/distilgpt2", method="prompt", val_set_size=0)),
    "gpu-classifier": Job(phrasebank, 300, dict(base_model=tasks.MINILM, method="lora"), "fakegpu"),
    "gpu-chats": Job(chats, 50, CHAT_MODEL, "fakegpu"),
    "gpu-dpo": Job(preferences, 96, dict(CHAT_MODEL, task_type="dpo", val_set_size=0), "fakegpu"),
    "full-chats": Job(descriptions, 96, dict(SHORT_RUN, base_model=tasks.SMOLLM2, method="full")),
    "full-t5": Job(summaries, 240, dict(SHORT_RUN, base_model=tasks.T5, method="full")),
    "full-classifier": Job(sentiments, 800, dict(SHORT_RUN, base_model=tasks.MINILM, method="full")),
}

# A published model of each family that has been tried with int16, and its data.
FAMILIES = {
    "llama": (tasks.SMOLLM2, descriptions, 96),
    "bert": (tasks.MINILM, sentiments, 800),
    "t5": (tasks.T5, summaries, 240),
    "flan-t5": ("google/flan-t5-small", summaries, 240),
    "distilbert": (tasks.DISTILBERT, sentiments, 320),
    "modernbert": ("answerdotai/ModernBERT-base", sentiments, 160),
    "gpt2": ("distilbert/distilgpt2", descriptions, 120),
    "granite": ("ibm-granite/granite-4.0-350m", descriptions, 48),
    "roberta": ("FacebookAI/roberta-base", sentiments, 320),
}
for family, (base, read, records) in FAMILIES.items():
    JOBS[family] = Job(read, records, dict(SHORT_RUN, base_model=base, method="lora", int16=True))


@dataclasses.dataclass
class Comparison:
    job: str
    alternative: dict  # the keys that replace defaults
    tolerance: float = 0  # if set, this limits the difference, instead of the seeds' spread


COMPARISONS = {
    "epochs-chats": Comparison("chats", dict(num_epochs=3)),
    "epochs-few-chats": Comparison("few-chats", dict(num_epochs=3, learning_rate=1e-3)),
    "epochs-persona": Comparison("persona", dict(num_epochs=3, learning_rate=1e-3)),
    "batch-lora": Comparison("lora", dict(batch_size=24)),
    "rate-lora": Comparison("lora-32", dict(learning_rate=7.5e-4)),
    "batch-full": Comparison("full", dict(batch_size=64)),
    "class-weights": Comparison("long-tail", dict(balance="none")),
    "rate-prompt": Comparison("prompt", dict(learning_rate=0.01)),
    **{f"q10-{job}": Comparison(job, dict(compression="q32"), tolerance=0.001) for job in ("full-chats", "full-t5", "full-classifier")},
    **{f"int16-{family}": Comparison(family, dict(int16=False, compression="q32")) for family in FAMILIES},
    "bf16-classifier": Comparison("gpu-classifier", dict(bf16=False)),
    "bf16-chats": Comparison("gpu-chats", dict(bf16=False)),
    "bf16-dpo": Comparison("gpu-dpo", dict(bf16=False)),
}


def write_small_decoder(data, directory):
    """Writes DistilGPT2 without the tokens that the sentences do not need, which saves a third of the time."""
    source = distilgpt2()
    config, tokenizer = (json.loads((source / name).read_text()) for name in ("config.json", "tokenizer.json"))
    bpe, (end,) = tokenizer["model"], tokenizer["added_tokens"]

    texts = [r["text"] for part in sentences(data, JOBS["lora"].records) for r in part]
    needed = {token for encoded in Tokenizer.from_str(json.dumps(tokenizer)).encode_batch(texts) for token in encoded.tokens}
    for left, right in map(str.split, reversed(bpe["merges"])):
        if left + right in needed:
            needed |= {left, right}
    kept = sorted((i, token) for token, i in bpe["vocab"].items() if token in needed or len(token) == 1 or i == end["id"])

    weights = load_file(source / "model.safetensors")
    weights["transformer.wte.weight"] = weights["transformer.wte.weight"][[i for i, _ in kept]]
    bpe["vocab"] = {token: i for i, (_, token) in enumerate(kept)}
    bpe["merges"] = [merge for merge in bpe["merges"] if merge.replace(" ", "") in needed]
    end["id"] = bpe["vocab"][end["content"]]
    config.update(vocab_size=len(kept), bos_token_id=end["id"], eos_token_id=end["id"])

    directory.mkdir(parents=True, exist_ok=True)
    save_file(weights, directory / "model.safetensors")
    (directory / "tokenizer.json").write_text(json.dumps(tokenizer))
    (directory / "config.json").write_text(json.dumps(config))


def pretrain_tiny_decoder(args, directory):
    """Pretrains a GPT-2 with two blocks on AG News. The large batches of `full` need so many records that DistilGPT2 would take a day."""
    import transformers

    texts = texts_of(args.data, "agnews")
    write_records(directory / "train.jsonl", [{"text": text} for text in texts])

    transformers.set_seed(0)
    config = transformers.GPT2Config(vocab_size=2048, n_positions=256, n_embd=64, n_layer=2, n_head=2, bos_token_id=0, eos_token_id=0)
    transformers.GPT2LMHeadModel(config).save_pretrained(directory / "random")
    tokenizer = ByteLevelBPETokenizer()
    tokenizer.train_from_iterator(texts, config.vocab_size, show_progress=False, special_tokens=["<|endoftext|>"])
    tokenizer.save(str(directory / "random/tokenizer.json"))

    train(args, directory, dict(base_model="./random", method="full", num_epochs=2, learning_rate=3e-3, batch_size=32, val_set_size=0))


def train(args, directory, keys, backend="cpu"):
    """Trains on a directory's train.jsonl, or resumes its run."""
    recipe = dict(keys, watch="none", save_total_limit=1, datasets=[dict(path="train.jsonl")])
    (directory / "recipe.yaml").write_text(json.dumps(recipe))

    resume = ["--resume"] if (directory / "run").exists() else []
    args.carillon.run(directory, "train", "recipe.yaml", "--out", "run", "--backend", backend, *resume)


def result(args, name, keys, seed):
    """Trains a job with some keys changed, and returns its directory and the test score of its exported model."""
    def run():
        job = JOBS[name]
        directory = args.out / "-".join([name, str(seed), *keys, args.carillon.hash])
        for file, records in zip(("train.jsonl", "test.jsonl"), job.read(args.data, job.records)):
            write_records(directory / file, records)
        train(args, directory, dict(job.keys | keys, seed=seed), job.backend)
        return dict(directory=directory.name, score=test_score(args, directory, "run", job.metric))

    return Results(args.out / "convergence.jsonl").get(run, job=name, keys=keys, seed=seed, binary=args.carillon.hash)


def test_score(args, directory, model, metric="loss"):
    return json.loads(args.carillon.run(directory, "eval", model, "test.jsonl", "--json"))["metrics"][metric]


def compare(args, name):
    """Prints a row of the table, and returns whether the default holds."""
    c = COMPARISONS[name]
    metric = JOBS[c.job].metric
    pairs = [[result(args, c.job, keys, seed) for keys in ({}, c.alternative)] for seed in args.seeds]
    default, alternative = ([run["score"] for run in side] for side in zip(*pairs))

    allowed = c.tolerance or max(alternative) - min(alternative)
    difference = statistics.mean(default) - statistics.mean(alternative)
    cells = (", ".join(f"{score:.4f}" for score in side) for side in (default, alternative))
    print(f"| {name} | {metric} | {' | '.join(cells)} | {difference:+.4f} | {allowed:.4f} |", flush=True)
    return (difference if metric == "loss" else -difference) <= allowed


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=Carillon, required=True, help="the binary")
    parser.add_argument("--rows", nargs="+", choices=COMPARISONS, default=list(COMPARISONS), help="run only these comparisons")
    parser.add_argument("--seeds", nargs="+", type=int, default=[1, 2, 3])
    args = parser.parse_args()

    bases = {JOBS[COMPARISONS[name].job].keys["base_model"] for name in args.rows}
    if SMALL_DECODER["base_model"] in bases and not (args.out / "distilgpt2/config.json").exists():
        write_small_decoder(args.data, args.out / "distilgpt2")
    if TINY_DECODER["base_model"] in bases and not (args.out / "tiny/run/model").exists():
        pretrain_tiny_decoder(args, args.out / "tiny")

    print("| comparison | metric | default | alternative | difference | allowed |\n" + "|---" * 6 + "|")
    return "\n".join([f"{name}: the default is worse" for name in args.rows if not compare(args, name)]) or None


if __name__ == "__main__":
    sys.exit(main())
