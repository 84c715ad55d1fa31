"""The other side of make bench SUITE=cluster (test/cluster/bench_test.go): PEFT with DistributedDataParallel, under torchrun.

    torchrun ... test/bench/ddp.py JOB DIR float32|fp16

JOB is a file with a trainerJob (trainerjob.go). The global batch stays the same when a machine is lost. DIR is shared by the machines,
and gets the checkpoint, progress.json after each step, and result.json.
"""
import datetime
import hashlib
import json
import math
import pathlib
import sys

import peft
import torch
import torch.distributed as dist
import transformers
from torch.distributed.algorithms.ddp_comm_hooks.default_hooks import fp16_compress_hook

import jobs

TIMEOUT = datetime.timedelta(seconds=10)  # as in Carillon
BUCKET_MB = 2  # The default of 25 would hold all of LoRA's gradients, so that nothing overlaps the backward pass.


def replace(path, write):
    write(path.with_suffix(".tmp"))
    path.with_suffix(".tmp").replace(path)


def main():
    job, out = json.loads(pathlib.Path(sys.argv[1]).read_text()), pathlib.Path(sys.argv[2])
    spec, steps = job["spec"], job["steps"]
    out.mkdir(exist_ok=True)

    torch.manual_seed(spec["seed"])
    model, tokenizer = jobs.load(spec)
    assert model.num_parameters(only_trainable=True) == job["trainable"]
    collate = transformers.DataCollatorForSeq2Seq(tokenizer)

    trainable = [p for p in model.parameters() if p.requires_grad]
    optimizer = torch.optim.AdamW(trainable, lr=spec["learning_rate"], weight_decay=0, fused=True)
    schedule = transformers.get_scheduler(spec["lr_scheduler"], optimizer, math.ceil(len(steps) * spec["warmup_ratio"]), len(steps))

    if (out / "checkpoint.pt").exists():
        saved = torch.load(out / "checkpoint.pt")
        peft.set_peft_model_state_dict(model, saved["adapter"])
        optimizer.load_state_dict(saved["optimizer"])
        schedule.load_state_dict(saved["schedule"])

    dist.init_process_group("gloo", timeout=TIMEOUT)
    rank, size = dist.get_rank(), dist.get_world_size()

    # The ranks have the same weights already. init_sync would send the frozen ones too.
    ddp = torch.nn.parallel.DistributedDataParallel(model.train(), init_sync=False, broadcast_buffers=False, bucket_cap_mb=BUCKET_MB,
                                                    gradient_as_bucket_view=True)
    if sys.argv[3] == "fp16":
        ddp.register_comm_hook(None, fp16_compress_hook)

    for step in range(schedule.last_epoch + 1, len(steps) + 1):
        rows = steps[step - 1]
        tokens = sum(label != -100 for row in rows for label in row["labels"][1:])
        ddp(**collate(rows[rank::size]), use_cache=False, num_items_in_batch=tokens / size).loss.backward()

        torch.nn.utils.clip_grad_norm_(trainable, spec["max_grad_norm"])
        optimizer.step()
        schedule.step()
        optimizer.zero_grad()

        if rank == 0 and step % spec["save_steps"] == 0:
            state = dict(adapter=peft.get_peft_model_state_dict(model), optimizer=optimizer.state_dict(), schedule=schedule.state_dict())
            replace(out / "checkpoint.pt", lambda path: torch.save(state, path))
        if rank == 0:
            replace(out / "progress.json", lambda path: path.write_text(json.dumps(dict(step=step, nodes=size))))

    dist.destroy_process_group()
    if rank == 0:
        digest = hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in trainable)).hexdigest()
        (out / "result.json").write_text(json.dumps(dict(loss=jobs.validation_loss(model.eval(), job["validation"]), hash=digest)))


if __name__ == "__main__":
    main()
