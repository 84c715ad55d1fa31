"""Trains Carillon's default job on real tasks, and compares its test scores with those of its peers, most of which are committed.
Exits with 1 if Carillon is more than 0.02 behind the best peer on a task that is not held out, or if a run is no better than a
constant prediction where Trainer's is.
Finished runs are kept in OUT, so an interrupted pass continues; another binary or other settings run again."""
import argparse
import pathlib
import shutil
import statistics
import sys

import peer
from runs import PEER_RESULTS, Carillon, Results, read_records, write_records
from tasks import TASKS, calibration_error

QUICK = {"sms": (1, 2, 3), "phrasebank": (1,), "banking77-8-shot": (1, 2, 3), "stsb": (1,), "goemotions": (1,)}
TOLERANCE = 0.02


def run_carillon(args, name, sample, directory):
    task = TASKS[name]
    train, test = task.split(args.data, sample)
    shutil.rmtree(directory, ignore_errors=True)
    inputs = [key for key in train[0] if key != "label"]
    for file, records in ("train.jsonl", train), ("test.jsonl", [{key: r[key] for key in inputs} for r in test]):
        write_records(directory / file, records)

    settings = [word for setting in args.set for word in ("--set", setting)]
    args.carillon.run(directory, "train", "train.jsonl", "--base", task.base, "--type", task.kind, "--input", ",".join(inputs),
                      "--output", "label", "--out", "run", *settings)
    args.carillon.run(directory, "predict", "run", "test.jsonl", "--out", "predictions.jsonl")
    rows = read_records(directory / "predictions.jsonl")
    predictions = [row["answer" if task.kind == "seq2seq" else "prediction"] for row in rows]
    result = {"score": task.score(test, predictions)}
    if task.kind == "classification":
        result["calibration_error"] = calibration_error([r["label"] for r in test], predictions, [row["probability"] for row in rows])
    return result


def carillon_result(args, name, sample):
    key = {"task": name, "sample": sample, "binary": args.carillon.hash, "set": args.set}
    directory = args.out / "-".join([name, str(sample), *args.set])
    return Results(args.out / "results.jsonl").get(lambda: run_carillon(args, name, sample, directory), **key)


def peer_score(args, name, sample):
    """Returns Trainer's score at the learning rate with the best test score on the first sample; None if it has not been run."""
    task, results = TASKS[name], Results(PEER_RESULTS)

    def score(sample, rate):
        def run():
            train, test = task.split(args.data, sample)
            return {"score": round(task.score(test, peer.trainer(task, train, test, rate)), 4)}

        key = {"task": name, "sample": sample, "learning_rate": rate}
        row = results.get(run, **key) if "trainer" in args.peer else results.find(**key)
        return row and row["score"]

    first = {rate: score(task.samples[0], rate) for rate in peer.LEARNING_RATES}
    return None if None in first.values() else score(sample, max(first, key=first.get))


def baseline_score(args, name, sample, baseline):
    train, test = TASKS[name].split(args.data, sample)
    predictions = baseline(TASKS[name], train, test)
    return predictions and TASKS[name].score(test, predictions)


def committed_score(args, name, sample, baseline):
    """Returns the score of a peer that needs PyTorch; None if it does not apply, or has not been run."""
    def run():
        score = baseline_score(args, name, sample, baseline)
        return {"score": score and round(score, 4)}

    results, key = Results(PEER_RESULTS), {"task": name, "sample": sample, "peer": baseline.__name__}
    applies = TASKS[name].shots or baseline is not peer.setfit
    row = results.get(run, **key) if applies and baseline.__name__ in args.peer else results.find(**key)
    return row and row["score"]


def peer_scores(args, name, samples):
    """Returns each peer's scores on the samples."""
    return {
        "Trainer": [peer_score(args, name, s) for s in samples],
        "SetFit": [committed_score(args, name, s, peer.setfit) for s in samples],
        "frozen": [committed_score(args, name, s, peer.frozen) for s in samples],
        "TF-IDF": [baseline_score(args, name, s, peer.tfidf) for s in samples],
        "constant": [baseline_score(args, name, s, peer.constant) for s in samples],
    }


def mean(scores):
    return None if None in scores else statistics.mean(scores)


def compare(args, plan):
    """Prints the table, and returns what is wrong."""
    problems, differences, calibration = [], [], []
    print("| task | records | metric | Carillon | worst sample | Trainer | SetFit | frozen | TF-IDF | constant | beside the best "
          "| calibration error |\n" + "|---" * 12 + "|")
    for name, samples in plan.items():
        task = TASKS[name]
        results = [carillon_result(args, name, s) for s in samples]
        ours = [result["score"] for result in results]
        peers = peer_scores(args, name, samples)
        means = {who: mean(scores) for who, scores in peers.items()}

        for s, our, their, floor in zip(samples, ours, peers["Trainer"], peers["constant"]):
            if our <= floor and (their is None or their > floor):
                problems.append(f"{name}, sample {s}, is no better than a constant")

        best = max(means, key=lambda who: means[who] or 0)
        differences.append(mean(ours) - means[best])
        if differences[-1] < -TOLERANCE and not task.held_out:
            problems.append(f"{name} is {-differences[-1]:.3f} behind {best}")

        error = mean([result.get("calibration_error") for result in results])
        if error is not None:
            calibration.append(error)

        cells = ("" if x is None else f"{x:.3f}" for x in (mean(ours), min(ours), *means.values(), differences[-1], error))
        print(f"| {name}{' (held out)' * task.held_out} | {len(samples)} x {task.size} | {task.metric} | {' | '.join(cells)} |", flush=True)

    print(f"\nThe mean difference to the best peer over {len(differences)} tasks is {mean(differences):+.3f}.")
    if calibration:
        print(f"The mean calibration error over {len(calibration)} tasks is {mean(calibration):.3f}.")
    return problems


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path, help="the directory with the datasets")
    parser.add_argument("out", type=pathlib.Path, help="the directory for runs and results")
    parser.add_argument("--carillon", type=Carillon, help="the binary; without it, only the peer runs")
    parser.add_argument("--quick", action="store_true", help="run fewer tasks and samples")
    parser.add_argument("--tasks", nargs="+", choices=TASKS, help="run only these tasks")
    parser.add_argument("--samples", nargs="+", type=int, help="the seeds of the samples, instead of each task's own")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="override a default of Carillon")
    parser.add_argument("--peer", nargs="+", default=[], choices=("trainer", "setfit", "frozen"),
                        help=f"run these for the rows that {PEER_RESULTS.name} lacks")
    args = parser.parse_args()
    plan = QUICK if args.quick else {name: task.samples for name, task in TASKS.items() if task.by_default}
    plan = {name: args.samples or plan.get(name, TASKS[name].samples) for name in args.tasks or plan}
    if args.carillon:
        return "\n".join(compare(args, plan)) or None
    for name, samples in plan.items():
        print(name, peer_scores(args, name, samples))


if __name__ == "__main__":
    sys.exit(main())
