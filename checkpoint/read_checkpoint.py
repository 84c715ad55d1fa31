#!/usr/bin/env python3
"""Reads a job's newest checkpoint, as checkpoint/FORMAT.md defines it: read_checkpoint.py STORE JOB

STORE is a folder, or a copy of a bucket. The program verifies everything, and prints each
tensor with the SHA-256 of its values. It needs only Python 3.8.
"""
import hashlib
import json
import pathlib
import struct
import sys

CHUNK = 8 << 20


def read(store, key, want):
    """Returns an object, whose SHA-256 must be want."""
    data = (store / key).read_bytes()
    got = hashlib.sha256(data).hexdigest()
    if got != want:
        sys.exit(f"{key} is damaged: its SHA-256 is {got}")
    return data


def manifest_of(store, job):
    head = json.loads((store / job / "HEAD").read_text())
    if head["version"] not in (1, 2, 3):
        sys.exit(f"HEAD: version {head['version']} is not known")
    if not head["manifest"]:
        sys.exit(f"job {job} has saved nothing yet")
    name = head["manifest"].rsplit("/", 1)[1]
    m = json.loads(read(store, head["manifest"], name[len("manifest-"):-len(".json")]))
    if m["version"] not in (1, 2, 3) or m["state_version"] != 1:
        sys.exit(f"{head['manifest']}: its versions are not known")
    return m


def state_of(store, m):
    folder = f"{m['job']}/{m['generation']}-{m['step']:010d}"
    state = b"".join(read(store, f"{folder}/{c['sha256']}", c["sha256"]) for c in m["chunks"])
    if len(state) != m["size"] or any(c["size"] > CHUNK for c in m["chunks"]):
        sys.exit("the chunks do not make up the state")
    return state


def tensors(m, state):
    """Yields each trainable tensor's name, shape, and values as little-endian float32."""
    at = 16  # after the version and the number of updates
    for p in m["params"]:
        size = 4
        for d in p["shape"]:
            size *= d
        yield p["name"], p["shape"], state[at:at + size]
        at += size
    if len(state) != 16 + 3 * (at - 16):  # the two moments follow
        sys.exit("the size of the state does not match its tensors")


def main(store, job):
    m = manifest_of(store, job)
    state = state_of(store, m)
    version, updates = struct.unpack("<QQ", state[:16])
    print(f"job {job}, step {m['step']}, {updates} updates, state version {version}, digest {m['digest']}")
    for name, shape, data in tensors(m, state):
        print(f"{hashlib.sha256(data).hexdigest()} {shape} {name}")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__.strip())
    main(pathlib.Path(sys.argv[1]), sys.argv[2])
