"""answers.py DIR <JOB: the steps of SFT, DPO or GRPO with TRL, for make bench SUITE=jobs. See jobs.py for JOB.

GRPO gets the same prompts, and the graders of recipes/sums.yaml. Each side samples its own answers.
"""
import json
import re
import sys

import datasets
import peft
import torch
import transformers as t
import trl

from jobs import StepLines

job = json.load(sys.stdin)
spec, groups = job["spec"], [group.get("rows", group) for step in job["steps"] for group in step]
name, _, revision = spec["base_model"].partition("@")
model = t.AutoModelForCausalLM.from_pretrained(name, revision=revision, dtype=torch.float32)
tokenizer = t.AutoTokenizer.from_pretrained(name, revision=revision)
keys = dict(per_device_train_batch_size=len(job["steps"][0]) * spec.get("num_generations", 1), num_train_epochs=1,
            learning_rate=spec["learning_rate"], lr_scheduler_type=spec["lr_scheduler"], warmup_steps=spec["warmup_ratio"],
            gradient_checkpointing=False, bf16=False, use_cpu=True, save_strategy="no", report_to=[], disable_tqdm=True)
both = dict(processing_class=tokenizer, callbacks=[StepLines()])
if spec["method"] == "lora":
    both["peft_config"] = peft.LoraConfig(r=spec["lora"]["r"], lora_alpha=spec["lora"]["lora_alpha"], target_modules="all-linear")


def reward(prompts, completions, completion_ids, **_):
    return [(re.findall(r"\d+", text)[-1:] == [str(sum(map(int, re.findall(r"\d+", prompt))))]) + 0.5 * (tokenizer.eos_token_id in ids)
            for prompt, text, ids in zip(prompts, completions, completion_ids)]


if spec["task_type"] == "causal_lm":
    args = trl.SFTConfig(sys.argv[1], train_sampling_strategy="sequential", max_length=None, **keys)
    trainer = trl.SFTTrainer(model, args=args, train_dataset=datasets.Dataset.from_list(groups), **both)
elif spec["task_type"] == "dpo":
    records = [dict(prompt=tokenizer.decode(c["Tokens"][:c["Start"]]), chosen=tokenizer.decode(c["Tokens"][c["Start"]:]),
                    rejected=tokenizer.decode(r["Tokens"][r["Start"]:])) for c, r in groups]
    args = trl.DPOConfig(sys.argv[1], train_sampling_strategy="sequential", **keys)
    trainer = trl.DPOTrainer(model, args=args, train_dataset=datasets.Dataset.from_list(records), **both)
else:
    records = [dict(prompt=tokenizer.decode(rows[0]["Tokens"])) for rows in groups]
    args = trl.GRPOConfig(sys.argv[1], shuffle_dataset=False, **{key: spec[key] for key in ("num_generations", "max_completion_length")}, **keys)
    trainer = trl.GRPOTrainer(model, reward, args=args, train_dataset=datasets.Dataset.from_list(records), **both)
if (size := trainer.model.num_parameters(only_trainable=True)) != job["trainable"]:
    sys.exit(f"TRL would train {size} parameters, and Carillon {job['trainable']}")
trainer.train()
