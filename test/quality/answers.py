"""DPO (a row of `make quality`) and GRPO: SmolLM2 with LoRA for 12 steps, beside what TRL 0.29 reached with the same settings and
one seed. Exits with 1 if the mean over the seeds is more than 0.07 behind, or if DPO's first loss is not ln 2."""
import argparse
import hashlib
import json
import math
import pathlib
import shutil
import statistics
import subprocess
import sys

from quality import Results

TOLERANCE = 0.07
COMMON = dict(base_model="HuggingFaceTB/SmolLM2-135M-Instruct", chat_template="chatml", method="lora", val_set_size=0, watch="none")
AS_TRL = dict(lora=dict(r=8, lora_alpha=16), learning_rate=5e-4, warmup_ratio=0, max_steps=12, lanes=4)
TASKS = {
    "dpo": dict(data="polite-pairs", tested=60, metric="rewards/accuracies", trl=0.90, keys={},
                as_trl=dict(micro_batch_size=2, lr_scheduler="linear"),
                keeps=lambda r: len(r["prompt"]) + max(len(r["chosen"]), len(r["rejected"])) <= 170),
    "grpo": dict(data="sums", tested=64, metric="rewards/last_number/mean", trl=0.81,
                 keys=dict(graders=[dict(type="last_number"), dict(type="ended", weight=0.5)], max_completion_length=16),
                 as_trl=dict(micro_batch_size=1, lr_scheduler="constant"), keeps=lambda r: True),
}


def run(args, name, seed):
    task, directory = TASKS[name], args.out / f"{name}-{seed}-{args.defaults}"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    train, test = ((args.data / "objectives" / f"{task['data']}-{split}.jsonl").open().readlines() for split in ("train", "test"))
    (directory / "train.jsonl").write_text("".join(line for line in train if task["keeps"](json.loads(line))))
    (directory / "test.jsonl").write_text("".join(test[:task["tested"]]))
    recipe = dict(COMMON, task_type=name, seed=seed, datasets=[dict(path="train.jsonl", limit=args.defaults)], **task["keys"])
    (directory / "recipe.yaml").write_text(json.dumps(recipe if args.defaults else recipe | AS_TRL | task["as_trl"]))

    def carillon(*command):
        with (directory / "log").open("a") as log:
            return subprocess.run([args.carillon.resolve(), *command], cwd=directory, stdout=subprocess.PIPE, stderr=log, check=True).stdout

    carillon("train", "recipe.yaml", "--out", "run")
    scores = json.loads(carillon("eval", "run", "test.jsonl", "--json"))["metrics"]
    return dict(scores, first_loss=json.loads((directory / "run/metrics.jsonl").open().readline())["loss"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=pathlib.Path, required=True, help="the binary")
    parser.add_argument("--tasks", nargs="+", choices=TASKS, default=TASKS)
    parser.add_argument("--seeds", nargs="+", type=int, default=[1, 2, 3])
    parser.add_argument("--defaults", type=int, default=0, metavar="N", help="train on N records with Carillon's own settings")
    args = parser.parse_args()
    key = dict(binary=hashlib.sha256(args.carillon.read_bytes()).hexdigest()[:12], defaults=args.defaults)
    results, problems = Results(args.out / "answers.jsonl"), []
    print("| task | metric | Carillon | each seed | TRL |\n" + "|---" * 5 + "|")
    for name in args.tasks:
        task = TASKS[name]
        rows = [results.get(lambda: run(args, name, seed), task=name, seed=seed, **key) for seed in args.seeds]
        scores = [row[task["metric"]] for row in rows]
        mean = statistics.mean(scores)
        print(f"| {name} | {task['metric']} | {mean:.3f} | {', '.join(f'{x:.3f}' for x in scores)} | {task['trl']:.2f} |", flush=True)
        if mean < task["trl"] - TOLERANCE:
            problems.append(f"{name} is {task['trl'] - mean:.3f} behind TRL")
        if name == "dpo" and any(abs(row["first_loss"] - math.log(2)) > 2**-20 for row in rows):  # the unit of a step's loss
            problems.append("the first loss of dpo is not ln 2")
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
