"""Compares each step of Carillon with that of sentence-transformers or TRL, on the same random numbers, and without dropout or
compression. Exits with 1 if a loss or a gradient norm differs. The peers' steps are committed; those of a new seed are added."""
import argparse
import json
import pathlib
import shutil
import sys
import tempfile

import tasks
from runs import PEER_RESULTS, Carillon, Results, read_records, write_records

LOSS_TOLERANCE = 1e-3
NORM_TOLERANCE = 0.01  # a fraction of the peer's gradient norm

COMMON = dict(lanes=4, compression="q32", lr_scheduler="linear", val_set_size=0, watch="none", datasets=[dict(path="train.jsonl")])
DECODER = dict(base_model=tasks.SMOLLM2, chat_template="chatml", method="lora", lora=dict(r=8, lora_alpha=16), learning_rate=5e-4,
               warmup_ratio=0)
RECIPES = {
    "embedding": dict(base_model=tasks.MINILM, method="full", batch_size=32, max_steps=25, learning_rate=1e-4, warmup_ratio=0.1,
                      sequence_len=64, length_buckets=[24, 64]),
    "dpo": dict(DECODER, batch_size=8, max_steps=12),
    "fork": dict(DECODER, task_type="dpo", batch_size=8, max_steps=12, save_steps=6, fork=dict(step=6, learning_rate=2e-3)),
    "grpo": dict(DECODER, batch_size=4, max_steps=4, num_generations=8, max_completion_length=16,
                 graders=[dict(type="last_number", weight=1), dict(type="ended", weight=0.5)]),
}
RECORDS = {
    "embedding": lambda data: read_records(data / "objectives/medquad-pairs-train.jsonl"),
    "dpo": tasks.short_preferences,
    "fork": tasks.short_preferences,
    "grpo": lambda data: read_records(data / "objectives/sums-train.jsonl"),
}


def curves(log):
    steps = [entry for entry in log if "grad_norm" in entry]
    return {name: [round(step[name], 6) for step in steps] for name in ("loss", "grad_norm")}


def run_carillon(args, task, recipe, records):
    directory = args.out / f"lockstep-{task}-{args.seed}"
    shutil.rmtree(directory, ignore_errors=True)
    write_records(directory / "train.jsonl", records)
    (directory / "recipe.yaml").write_text(json.dumps({key: value for key, value in recipe.items() if key != "fork"}))

    args.carillon.run(directory, "train", "recipe.yaml", "--out", "run", "--backend", "cpu")
    log = read_records(directory / "run/metrics.jsonl")

    if fork := recipe.get("fork"):
        args.carillon.run(directory, "train", "run", "--fork", str(fork["step"]), "--lr", str(fork["learning_rate"]), "--out", "fork",
                          "--backend", "cpu")
        log = read_records(directory / "fork/metrics.jsonl")

    return curves(log)


def run_peer(recipe, records):
    import lockstep_peers

    with tempfile.TemporaryDirectory() as directory:
        trainer = getattr(lockstep_peers, recipe["task_type"])(recipe, records, directory)
        if "fork" in recipe:
            trainer.add_callback(lockstep_peers.ChangeLearningRate(**recipe["fork"]))
        trainer.train()

    # The value of GRPO's surrogate loss means nothing, so Carillon logs the negative reward as the loss.
    return curves(dict(step, loss=-step["reward"]) if "reward" in step else step for step in trainer.state.log_history)


def compare(args, task):
    """Prints a row of the table, and returns whether the steps agree."""
    recipe = dict(COMMON, task_type=task, seed=args.seed) | RECIPES[task]
    records = RECORDS[task](args.data)

    key = dict(lockstep=task, seed=args.seed)
    ours = Results(args.out / "lockstep.jsonl").get(lambda: run_carillon(args, task, recipe, records), **key, binary=args.carillon.hash)
    theirs = Results(PEER_RESULTS).get(lambda: run_peer(recipe, records), **key)

    loss = max(abs(a - b) for a, b in zip(ours["loss"], theirs["loss"], strict=True))
    norm = max(abs(a - b) / max(b, 1e-6) for a, b in zip(ours["grad_norm"], theirs["grad_norm"], strict=True))
    print(f"| {task} | {recipe['max_steps']} | {loss:.1e} | {norm:.3%} |", flush=True)
    return loss <= LOSS_TOLERANCE and norm <= NORM_TOLERANCE


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=Carillon, required=True, help="the binary")
    parser.add_argument("--tasks", nargs="+", choices=RECIPES, default=list(RECIPES))
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()

    print("| largest difference | steps | loss | gradient norm |\n" + "|---" * 4 + "|")
    return "\n".join([f"{task} differs from its peer" for task in args.tasks if not compare(args, task)]) or None


if __name__ == "__main__":
    sys.exit(main())
