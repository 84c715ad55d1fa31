"""Prints the median time of Gloo's all-reduce of float32 values, on loopback: gloo.py RANKS VALUES ROUNDS."""
import statistics
import sys
import tempfile
import time

import torch
import torch.distributed as dist


def run(rank, ranks, values, rounds, folder):
    dist.init_process_group("gloo", init_method=f"file://{folder}/store", rank=rank, world_size=ranks)
    torch.set_num_threads(1)
    x, seconds = torch.zeros(values), []
    for _ in range(1 + rounds):  # the first one warms up
        dist.barrier()
        began = time.perf_counter()
        dist.all_reduce(x)
        dist.barrier()
        seconds.append(time.perf_counter() - began)
    if rank == 0:
        print(f"Gloo, {ranks} ranks, {values} values: {1e3 * statistics.median(seconds[1:]):.0f} ms")
    dist.destroy_process_group()


if __name__ == "__main__":
    ranks, values, rounds = map(int, sys.argv[1:])
    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.spawn(run, (ranks, values, rounds, folder), nprocs=ranks)
