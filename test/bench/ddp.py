"""The other side of make bench SUITE=cluster (test/cluster/bench_test.go): PEFT with DistributedDataParallel, under torchrun.

    torchrun ... test/bench/ddp.py JOB DIR float32|fp16|torchft

JOB is a file with a trainerJob (trainerjob.go). The adapter starts from Carillon's initial values, and the global batch stays the same
when a machine is lost. With float32 or fp16, torchrun then restarts the workers from a checkpoint. With torchft, they continue.

DIR is shared by the machines, and gets the checkpoint, progress.json after each step, and result.json.
"""
import datetime
import hashlib
import json
import math
import os
import pathlib
import sys
import time

import peft
import torch
import torch.distributed as dist
import transformers
from torch.distributed.algorithms.ddp_comm_hooks.default_hooks import fp16_compress_hook

import jobs

sys.path.append(str(pathlib.Path(__file__).parent.parent / "quality"))
import rng

MACHINES = 2
TIMEOUT = datetime.timedelta(seconds=10)  # as in Carillon

# The ranks have the same weights already, and init_sync would send the frozen ones too. A bucket of the default 25 MB would hold all
# of LoRA's gradients, so that nothing overlaps the backward pass.
DDP_OPTIONS = dict(init_sync=False, broadcast_buffers=False, bucket_cap_mb=2, gradient_as_bucket_view=True)


def replace(path, write):
    write(path.with_suffix(".tmp"))
    path.with_suffix(".tmp").replace(path)


class Worker:
    """Has the model, the optimizer and the batches of one machine."""

    def __init__(self, job, out):
        self.job, self.spec, self.out = job, job["spec"], out

        torch.manual_seed(self.spec["seed"])
        self.model, tokenizer = jobs.load(self.spec)
        assert self.model.num_parameters(only_trainable=True) == job["trainable"]
        rng.initialize(self.model.train(), self.spec["seed"])
        self.collate = transformers.DataCollatorForSeq2Seq(tokenizer)

        steps = len(job["steps"])
        warmup_steps = math.ceil(steps * self.spec["warmup_ratio"])
        self.trainable = [p for p in self.model.parameters() if p.requires_grad]
        self.optimizer = torch.optim.AdamW(self.trainable, lr=self.spec["learning_rate"], weight_decay=0, fused=True)
        self.schedule = transformers.get_scheduler(self.spec["lr_scheduler"], self.optimizer, warmup_steps, steps)

        if (out / "checkpoint.pt").exists():
            self.load_state_dict(torch.load(out / "checkpoint.pt"))

    def state_dict(self):
        adapter = peft.get_peft_model_state_dict(self.model)
        return dict(adapter=adapter, optimizer=self.optimizer.state_dict(), schedule=self.schedule.state_dict())

    def load_state_dict(self, state):
        peft.set_peft_model_state_dict(self.model, state["adapter"])
        self.optimizer.load_state_dict(state["optimizer"])
        self.schedule.load_state_dict(state["schedule"])

    def has_finished(self):
        return self.schedule.last_epoch == len(self.job["steps"])

    def backward(self, ddp, rank, size):
        rows = self.job["steps"][self.schedule.last_epoch]
        tokens = sum(label != -100 for row in rows for label in row["labels"][1:])

        self.optimizer.zero_grad()
        ddp(**self.collate(rows[rank::size]), use_cache=False, num_items_in_batch=tokens / size).loss.backward()

    def update(self, rank, size):
        torch.nn.utils.clip_grad_norm_(self.trainable, self.spec["max_grad_norm"])
        self.optimizer.step()
        self.schedule.step()

        if rank == 0:
            progress = json.dumps(dict(step=self.schedule.last_epoch, nodes=size))
            replace(self.out / "progress.json", lambda path: path.write_text(progress))

    def save_if_due(self):
        if self.schedule.last_epoch % self.spec["save_steps"] == 0:
            replace(self.out / "checkpoint.pt", lambda path: torch.save(self.state_dict(), path))

    def write_result(self):
        digest = hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in self.trainable)).hexdigest()
        loss = jobs.validation_loss(self.model.eval(), self.job["validation"])
        (self.out / "result.json").write_text(json.dumps(dict(loss=loss, hash=digest)))


def train_with_ddp(worker, in_fp16):
    dist.init_process_group("gloo", timeout=TIMEOUT)
    rank, size = dist.get_rank(), dist.get_world_size()

    ddp = torch.nn.parallel.DistributedDataParallel(worker.model, **DDP_OPTIONS)
    if in_fp16:
        ddp.register_comm_hook(None, fp16_compress_hook)

    while not worker.has_finished():
        worker.backward(ddp, rank, size)
        worker.update(rank, size)
        if rank == 0:
            worker.save_if_due()

    dist.destroy_process_group()
    return rank


def train_with_torchft(worker, address):
    import torchft

    # The quorum is synchronous, because a replica's examples depend on it.
    manager = torchft.Manager(torchft.ProcessGroupGloo(timeout=TIMEOUT), worker.load_state_dict, worker.state_dict, min_replica_size=1,
                              use_async_quorum=False, init_sync=False, timeout=TIMEOUT, quorum_timeout=TIMEOUT, hostname=address)
    ddp = torchft.DistributedDataParallel(manager, worker.model, **DDP_OPTIONS)

    # The first replica would otherwise begin alone.
    (worker.out / f"ready-{address}").touch()
    while len(list(worker.out.glob("ready-*"))) < MACHINES:
        time.sleep(0.05)

    while not worker.has_finished():
        manager.start_quorum()
        rank, size = manager.participating_rank(), manager.num_participants()
        worker.backward(ddp, rank, size)
        if manager.should_commit():
            worker.update(rank, size)

    manager.shutdown()
    return rank


def main():
    job, out, kind = json.loads(pathlib.Path(sys.argv[1]).read_text()), pathlib.Path(sys.argv[2]), sys.argv[3]
    out.mkdir(exist_ok=True)
    worker = Worker(job, out)

    if kind == "torchft":
        rank = train_with_torchft(worker, os.environ["MASTER_ADDR"])
    else:
        rank = train_with_ddp(worker, in_fp16=kind == "fp16")

    if rank == 0:
        worker.write_result()


if __name__ == "__main__":
    main()
