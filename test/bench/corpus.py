"""Trains a tiny model on a large plain text that is in MinIO, and prints the seconds of each stage as a Markdown table.

    corpus.py CARILLON MINIO DATA OUT MILLIONS...

Each of MILLIONS is a size in millions of tokens. The job runs on a cluster of two nodes. Its submitter is killed during the upload, and
a node during its download. Both must continue where they were, and the result must have the hash of a run on one node. OUT needs about
35 bytes for each token.
"""
import json
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import synthetic

BYTES_PER_TOKEN = 4.35
FILES = 8
ENDPOINT = "http://127.0.0.1:19700"
SETTINGS = "?endpoint=" + ENDPOINT
CREDENTIALS = ("carillon", "a-secret-of-the-benchmark")


def wait_for(what, condition, seconds=3600):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timeout: want {what}")
        time.sleep(0.01)


def put(path, *options):
    """Creates a bucket or an object, and reports whether that has worked."""
    signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(CREDENTIALS), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    return subprocess.run(["curl", "--silent", "--fail", "-X", "PUT", *signing, *options, f"{ENDPOINT}/{path}"]).returncode == 0


def start(stack, name, *command):
    log = stack.enter_context(open(work / f"{name}.log", "a"))
    process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log, start_new_session=True)
    stack.callback(kill, process)
    return process


def kill(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def start_node(stack, name, port):
    return start(
        stack, name, carillon, "node", "--name", name, "--token-file", work / "team/hosts" / name / "node/token",
        "--dir", work / name, "--listen", f"127.0.0.1:{port}", "--cache-size", "90%",
    )


def time_stages(command, stop=lambda: False):
    """Runs a command in a terminal until it ends, or stop is true. Returns the seconds of each status, the peak memory, and the output."""
    terminal, its_end = pty.openpty()
    process = subprocess.Popen([str(word) for word in command], stdout=its_end, stderr=its_end)
    os.close(its_end)

    seconds, output = {}, ""
    stage, since = "hashing the files", time.monotonic()
    while not stop():
        if select.select([terminal], [], [], 0.01)[0]:
            try:
                text = os.read(terminal, 1 << 16).decode(errors="replace")
            except OSError:
                break
            output += text

            now = time.monotonic()
            seconds[stage] = seconds.get(stage, 0) + now - since
            stage, since = next((name for name, status in STAGES if re.search(status, text)), stage), now
    else:
        process.kill()

    _, status, usage = os.wait4(process.pid, 0)
    os.close(terminal)
    if status not in (0, signal.SIGKILL):
        sys.exit(f"{command[:2]} has failed:\n{output[-2000:]}")
    return seconds, usage.ru_maxrss * 1024 / 1e9, output


STAGES = [
    ("downloading and parsing", "downloading|reading|looking at the columns|checking the records"),
    ("duplicates and split", "duplicates|splitting off"),
    ("tokenizing", "tokenizing|applying the length"),
    ("counting the tokens", "counting the tokens"),
    ("writing the shard", "writing the tokenized"),
    ("hashes and overlap with `watch`", "hashing the examples|trained on"),
    ("uploading", "uploading"),
]


def count_chunks():
    return len(list((work / "minio/team/jobs/shards").glob("*/*")))


def allocated(directory):
    return sum(f.stat().st_blocks * 512 for f in directory.glob("cache/*.part"))


def run(millions):
    """Returns the figures for one size."""
    writer = synthetic.Writer(data)
    with ExitStack() as stack:
        start(stack, "minio", minio, "server", work / "minio", "--address", ENDPOINT.removeprefix("http://"))
        wait_for("MinIO", lambda: put("team"), 60)
        for i in range(FILES):
            writer.write_text(work / "part.txt", millions * 1e6 * BYTES_PER_TOKEN / FILES)
            if not put(f"team/corpus/part-{i}.txt", "--upload-file", work / "part.txt"):
                sys.exit("MinIO has refused the text")
        (work / "part.txt").unlink()

        store = "s3://team/jobs" + SETTINGS
        subprocess.run(
            [carillon, "cluster", "init", work / "team", "--coordinators", "localhost", "--hosts", "n1,n2", "--admins", "ops", "--store", store],
            check=True, capture_output=True,
        )
        start(
            stack, "coordinator", carillon, "coordinator", "--name", "localhost", "--coordinators", "localhost",
            "--tls", work / "team/hosts/localhost/coordinator", "--store", store, "--dir", work / "coordinator",
        )

        job = ["s3://team/corpus/part-*.txt" + SETTINGS, "--base", model, "--set", "max_steps=20"]
        submit = [carillon, "submit", *job, "--set", "min_nodes=2", "--out", work / "cluster", "--tls", work / "team/admins/ops"]

        # The upload is killed when a third of its chunks of 16 MiB are stored.
        third = max(1, int(millions * 4e6 / 2**24 / 3))
        figures, memory, output = time_stages(submit, stop=lambda: count_chunks() >= third)
        stored_before = {path: path.stat().st_mtime for path in (work / "minio/team/jobs/shards").glob("*/*/xl.meta")}
        if list((work / "minio/team/jobs/shards").glob("*.json")):
            sys.exit("the upload has ended before the kill; choose a larger size")

        again, _, _ = time_stages(submit)
        if any(path.stat().st_mtime != before for path, before in stored_before.items()):
            sys.exit("the second upload has repeated a chunk")
        figures["uploading"] += again.pop("uploading")
        figures["the second `submit`, without the upload"] = sum(again.values())

        began = time.monotonic()
        node = start_node(stack, "n1", 19702)
        start_node(stack, "n2", 19703)
        wait_for("a third of the download", lambda: allocated(work / "n1") >= third * 2**24)
        kill(node)
        if not allocated(work / "n1"):
            sys.exit("the download has ended before the kill; choose a larger size")

        start_node(stack, "n1", 19702)
        wait_for("the end of the download", lambda: list((work / "n1/cache").glob("*.shard")))
        figures["two nodes download and check it, one with a restart"] = time.monotonic() - began

        time_stages([carillon, "submit", "--resume", "--wait", work / "cluster", "--tls", work / "team/admins/ops"])
        time_stages([carillon, "train", *job, "--out", work / "alone"])

    hashes = {json.loads((work / name / "run.json").read_text())["adapter_sha256"] for name in ("cluster", "alone")}
    if len(hashes) != 1:
        sys.exit(f"two nodes and one give different adapters: {hashes}")

    tokens = int(re.search(r"training .*?([\d,]+) tokens", output)[1].replace(",", ""))
    column = {"training tokens": f"{tokens:,}", **{stage: f"{s:.0f} s" for stage, s in figures.items()}}
    return {**column, "the submitter's peak memory": f"{memory:.2f} GB", "the adapter, on two nodes and on one": hashes.pop()[:8]}


if __name__ == "__main__":
    if len(sys.argv) < 6:
        sys.exit(__doc__)

    carillon, minio, data, out = (Path(arg).resolve() for arg in sys.argv[1:5])
    model, work = out / "tiny", out / "corpus"
    out.mkdir(parents=True, exist_ok=True)
    if not model.exists():
        synthetic.write_tiny_model(model)

    # The run's cache is new for each size, but keeps the compute backend.
    os.environ.update(
        AWS_ACCESS_KEY_ID=CREDENTIALS[0], AWS_SECRET_ACCESS_KEY=CREDENTIALS[1], MINIO_ROOT_USER=CREDENTIALS[0],
        MINIO_ROOT_PASSWORD=CREDENTIALS[1], XDG_CACHE_HOME=str(out / "cache"), CARILLON_DATASET_CACHE_LIMIT="90%", TERM="xterm",
    )

    columns = []
    for size in sys.argv[5:]:
        for old in (work, out / "cache/carillon/datasets"):
            shutil.rmtree(old, ignore_errors=True)
        work.mkdir()
        columns.append(run(int(size)))
        print(columns[-1], file=sys.stderr, flush=True)

    shutil.rmtree(work)
    for i, name in enumerate(columns[-1]):
        print(f"| {name} | " + " | ".join(column.get(name, "0 s") for column in columns) + " |")
        if i == 0:
            print("|---" * (1 + len(columns)) + "|")
