"""Trains with nothing but a base model and data: with carillon, and with transformers.Trainer (and PEFT for LoRA) as
they are without any setting. carillon eval measures both on the same validation examples. docs/guides/settings.md has the results.

usage: defaults.py --bases DIR --data DIR [--tasks news,chats] [--methods lora,full,feature] [--seeds 42,43,44]
                   [--sides carillon,trainer] RESULTS.jsonl
       defaults.py --table RESULTS.jsonl

--bases holds minilm, multilingual-minilm, smollm2 and t5-small; --data what tasks.py needs. What RESULTS has already is
not run again. Needs carillon in PATH, and torch, transformers and peft."""
import argparse, json, os, re, statistics, subprocess, sys, tempfile

import tasks

CHOSEN = ["learning_rate", "lr_scheduler", "warmup_ratio", "num_epochs", "lanes", "micro_batch_size", "sequence_len"]


def run(*command):
    out = subprocess.run(["carillon", *command], check=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE if "-v" not in sys.argv else None)
    return json.loads(out.stdout)


def ours(recipe, folder):
    """Returns the result's directory, and the settings that carillon chose. eval_examples only saves time:
    it changes no weight, and measure evaluates all validation examples afterwards."""
    import yaml
    out = os.path.join(folder, "out")
    export = run("train", recipe, "--set", "eval_examples=4", "--coordinators", "1", "--answers", "0", "--json", "--out", out)["export"]
    with open(os.path.join(out, "recipe.yaml")) as f:
        text = f.read()
    settings = {**yaml.safe_load(text), "sequence_len": int(re.search(r"chosen from the data: sequence_len (\d+)", text)[1])}
    return export, {key: settings[key] for key in CHOSEN}


def theirs(spec, folder):
    """Trainer's and PEFT's defaults. Only what the task needs is given: the labels, and which tokens are to be learned."""
    import transformers as t
    rows = [json.loads(line) for line in open(spec["datasets"][0]["path"], encoding="utf-8")]
    tok = t.AutoTokenizer.from_pretrained(spec["base_model"])
    t.set_seed(spec["seed"])
    if "messages" in rows[0]:
        model, task = t.AutoModelForCausalLM.from_pretrained(spec["base_model"]), "CAUSAL_LM"
        data, collator = [chat(tok, r["messages"]) for r in rows], t.DataCollatorForSeq2Seq(tok)
    elif "target" in rows[0]:
        model, task = t.AutoModelForSeq2SeqLM.from_pretrained(spec["base_model"]), "SEQ_2_SEQ_LM"
        data, collator = [dict(tok(r["source"], text_target=r["target"])) for r in rows], t.DataCollatorForSeq2Seq(tok)
    else:
        names = sorted({r["label"] for r in rows})
        numbers = isinstance(names[0], float)
        labels = {} if numbers else {"id2label": dict(enumerate(names)), "label2id": {n: i for i, n in enumerate(names)}}
        model, task = t.AutoModelForSequenceClassification.from_pretrained(spec["base_model"], **({"num_labels": 1} if numbers else labels)), "SEQ_CLS"
        data, collator = [{**tok(r["text"], r.get("text2"), truncation=True, max_length=512), "labels": r["label"] if numbers else names.index(r["label"])} for r in rows], t.DataCollatorWithPadding(tok)
    if spec["method"] == "lora":
        import peft
        model = peft.get_peft_model(model, peft.LoraConfig(task_type=task))
    if spec["method"] == "feature":
        model.base_model.requires_grad_(False)
        if head := model.get_output_embeddings():  # of a language model; it may be the token embeddings, too
            head.requires_grad_(True)
    args = t.TrainingArguments(output_dir=folder, seed=spec["seed"], report_to=[], save_strategy="no", disable_tqdm=True, use_cpu=True)
    t.Trainer(model, args, train_dataset=data, data_collator=collator).train()
    out = os.path.join(folder, "theirs")
    model.save_pretrained(out)
    tok.save_pretrained(out)
    return out, None


def chat(tok, messages):
    """A conversation, of which the last answer is to be learned."""
    text = lambda m, **more: tok.apply_chat_template(m, tokenize=False, **more)
    start, whole = (tok(s, add_special_tokens=False)["input_ids"] for s in (text(messages[:-1], add_generation_prompt=True), text(messages)))
    return {"input_ids": whole, "attention_mask": [1] * len(whole), "labels": [-100] * len(start) + whole[len(start):]}


def measure(task, recipe, spec, out):
    adapter = os.path.exists(os.path.join(out, "adapter_config.json")) or os.path.exists(os.path.join(out, "feature.json"))
    result = run("eval", recipe, "--json", *(["--adapter", out] if adapter else ["--base", out, "--set", "method=full"]))
    return result["metrics"][tasks.METRICS.get(task, "accuracy").removeprefix("validation_")], result["examples"]


def facts(spec):
    """What carillon's settings follow from. With these, a test of package job notices when a row is out of date."""
    with open(os.path.join(spec["base_model"], "config.json")) as config, open(spec["datasets"][0]["path"], "rb") as data:
        config = json.load(config)
        return {"width": config.get("hidden_size") or config["d_model"], "examples": len(data.readlines())}


def compare(a, task, method, seed, done, results):
    with tempfile.TemporaryDirectory() as folder:
        tasks.write(task, a.data, folder)
        spec = {"base_model": os.path.abspath(os.path.join(a.bases, tasks.BASES.get(task, "minilm"))), "method": method, "seed": seed,
                "datasets": [{"path": os.path.join(folder, "train.jsonl")}], "test_datasets": [{"path": os.path.join(folder, "test.jsonl")}]}
        recipe = os.path.join(folder, "recipe.yaml")
        with open(recipe, "w") as f:
            json.dump(spec, f)  # JSON is YAML
        for side, train in (("carillon", lambda: ours(recipe, folder)), ("trainer", lambda: theirs(spec, folder))):
            if (task, method, seed, side) in done or side not in a.sides.split(","):
                continue
            out, chosen = train()
            value, examples = measure(task, recipe, spec, out)
            row = {"task": task, "method": method, "seed": seed, "side": side, "value": value, "examples": examples}
            if chosen and method != "feature":  # which uses none of them
                row["chosen"], row["facts"] = chosen, facts(spec)
            print(row, flush=True)
            results.write(json.dumps(row) + "\n")
            results.flush()


def table(rows):
    """Prints the mean of the seeds for each task and method. An interval is 95 % of what chance does. Returns an
    error if carillon is behind by more than that."""
    behind = []
    print("| task | metric | method | Carillon | Trainer, PEFT | difference | seeds |\n|---|---|---|---|---|---|---|")
    for task in tasks.TASKS:
        for method in ("full", "lora", "feature"):
            of = {side: [r for r in rows if (r["task"], r["method"], r["side"]) == (task, method, side)] for side in ("carillon", "trainer")}
            if not all(of.values()):
                continue
            value = {side: statistics.mean(r["value"] for r in all) for side, all in of.items()}
            print(f"| {task} | {tasks.METRICS.get(task, 'accuracy').replace('_', ' ')} | `{method}` | {value['carillon']:.3f} | {value['trainer']:.3f} | {value['carillon'] - value['trainer']:+.3f}{interval(of, value)} | {min(map(len, of.values()))} |")
            sign = -1 if tasks.METRICS.get(task) == "validation_loss" else 1
            if sign * (value["trainer"] - value["carillon"]) > chance(of, value):
                behind.append(f"{task} with {method}")
    return "carillon is behind in " + ", ".join(behind) if behind else None


def interval(of, value):
    half = chance(of, value)
    return f" ± {half:.3f}" if half else ""


def chance(of, value):
    """Half of the interval of the difference: of the seeds, and of shares also of the choice of examples."""
    variance = 0
    for side, all in of.items():
        if len(all) > 1:
            variance += statistics.variance(r["value"] for r in all) / len(all)
        if tasks.METRICS.get(all[0]["task"], "accuracy") in ("accuracy", "macro_f1"):
            variance += max(0, value[side] * (1 - value[side])) / all[0]["examples"]
    return 1.96 * variance ** 0.5


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--bases")
    p.add_argument("--data")
    p.add_argument("--tasks", default=",".join(tasks.TASKS))
    p.add_argument("--methods", default="lora,full,feature")
    p.add_argument("--seeds", default="42,43,44")
    p.add_argument("--sides", default="carillon,trainer")
    p.add_argument("--table", action="store_true")
    p.add_argument("-v", action="store_true", help="show what carillon says")
    p.add_argument("results")
    a = p.parse_args()
    rows = [json.loads(line) for line in open(a.results)] if os.path.exists(a.results) else []
    if a.table:
        return table(rows)
    done = {(r["task"], r["method"], r["seed"], r["side"]) for r in rows}
    with open(a.results, "a") as results:
        for seed in map(int, a.seeds.split(",")):
            for task in a.tasks.split(","):
                for method in a.methods.split(","):
                    compare(a, task, method, seed, done, results)


if __name__ == "__main__":
    sys.exit(main())
