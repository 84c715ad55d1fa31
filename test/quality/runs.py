"""What the scripts of this directory share: the binary, and the results of finished runs."""
import hashlib
import json
import pathlib
import subprocess
import sys
import time

PEER_RESULTS = pathlib.Path(__file__).with_name("peer.jsonl")


class Carillon:
    """The program under test. Its hash tells its results from those of another build."""

    def __init__(self, path):
        self.path = pathlib.Path(path).resolve()
        self.hash = hashlib.sha256(self.path.read_bytes()).hexdigest()[:12]

    def run(self, directory, *command):
        """Runs a command in a directory, and returns its standard output. Its messages go to the file `log` there."""
        with (directory / "log").open("a") as log:
            done = subprocess.run([self.path, *command], cwd=directory, stdout=subprocess.PIPE, stderr=log)
        if done.returncode:
            sys.exit(f"carillon {command[0]} failed: see {directory / 'log'}")
        return done.stdout


class Results:
    """A JSON lines file with a row for each finished run."""

    def __init__(self, path):
        self.path = path

    def find(self, **key):
        rows = read_records(self.path) if self.path.exists() else []
        return next((row for row in rows if key.items() <= row.items()), None)

    def get(self, run, **key):
        """Returns the row with a key. If there is none, run() returns its other fields."""
        if row := self.find(**key):
            return row
        start = time.monotonic()
        row = {**key, **run(), "seconds": round(time.monotonic() - start)}
        with self.path.open("a") as f:
            print(json.dumps(row), file=f)
        print(json.dumps(row), file=sys.stderr)
        return row


def read_records(path):
    with path.open() as f:
        return [json.loads(line) for line in f]


def write_records(path, records):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(json.dumps(r) + "\n" for r in records))
