"""answers.py CARILLON DIR: compares preferences, reward models and GRPO with TRL's trainers on a tiny random model, loads the results
with PEFT, and runs a dpo job with OpenAI's package.

A step has all records, in three lanes. Without moments, and with a rate and an epsilon of 1, Adam's update is
u = g / (|g| + 1), so the result of full fine-tuning gives the gradient g away.
"""
import json
import os
import pathlib
import random
import subprocess
import sys
import time

import datasets
import openai
import peft
import tokenizers
import torch
import transformers as t
import trl
from trl.experimental import cpo, orpo

WORDS = "bell tower rope bronze ring user assistant".split()
TEMPLATE = "{% for m in messages %}{{ m.role }} {{ m.content }} </s> {% endfor %}{% if add_generation_prompt %}assistant {% endif %}"
TOLERANCE = 1e-5
LM, SCORER = t.AutoModelForCausalLM.from_pretrained, t.AutoModelForSequenceClassification.from_pretrained


def make_bases():
    core = tokenizers.Tokenizer(tokenizers.models.WordPiece({word: i for i, word in enumerate(["</s>", *WORDS])}, unk_token="</s>"))
    core.pre_tokenizer, core.decoder = tokenizers.pre_tokenizers.BertPreTokenizer(), tokenizers.decoders.WordPiece()
    tokenizer = t.PreTrainedTokenizerFast(tokenizer_object=core, eos_token="</s>", pad_token="</s>", chat_template=TEMPLATE)
    size = dict(vocab_size=len(WORDS) + 1, hidden_size=16, intermediate_size=16, num_hidden_layers=2, num_attention_heads=2,
                max_position_embeddings=64, initializer_range=0.3, bos_token_id=None, eos_token_id=0)
    for name, model in [("llama", t.LlamaForCausalLM(t.LlamaConfig(**size))),
                        ("scorer", t.LlamaForSequenceClassification(t.LlamaConfig(num_labels=1, **size)))]:
        model.save_pretrained(name)
        tokenizer.save_pretrained(name)
    return tokenizer


def carillon(*args):
    done = subprocess.run([sys.argv[1], *args], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def write(path, records):
    pathlib.Path(path).write_text("".join(json.dumps(r) + "\n" for r in records))
    return path


def read(path, key):
    return torch.tensor([json.loads(line)[key] for line in open(path)])


def close(what, ours, theirs):
    error = ((ours - theirs).norm() / theirs.norm()).item()
    print(f"{what}: relative error {error:.1e}", flush=True)
    if not error <= TOLERANCE:
        failures.append(what)


def train(name, records, kind=None, **keys):
    recipe = dict(base_model=os.path.abspath("llama"), datasets=[dict(path=write(name + ".jsonl", records), type=kind or "")], method="full",
                  lanes=3, micro_batch_size=2, max_steps=1, learning_rate=1, adam_epsilon=1, adam_beta1=0, adam_beta2=0, watch="none",
                  lr_scheduler="constant", warmup_ratio=0, max_grad_norm=0, compression="q32", sequence_len=24, output_dir=name) | keys
    carillon("train", write(name + ".yaml", [recipe]))


def check_step(name, model, trainer, config, records, batch=6, logged="loss", sign=1, keys={}, **more):
    """Compares the last step of a run with a step of TRL from the same model."""
    gradient = []

    class Keep(t.TrainerCallback):
        def on_pre_optimizer_step(self, *_, **__):
            gradient.extend(p.grad.flatten().clone() for p in model.parameters())

    args = config("trl", max_steps=1, per_device_train_batch_size=batch, learning_rate=0, max_grad_norm=0, logging_steps=1, report_to=[],
                  save_strategy="no", disable_tqdm=True, use_cpu=True, bf16=False, gradient_checkpointing=False, **keys)
    theirs = trainer(model, args=args, train_dataset=datasets.Dataset.from_list(records), processing_class=TOKENIZER, callbacks=[Keep()], **more)
    theirs.remove_callback(t.PrinterCallback)
    theirs.train()
    close(f"{name}, {logged}", sign * read(name + "/metrics.jsonl", "loss")[-1], torch.tensor(theirs.state.log_history[0][logged]))
    after = type(model).from_pretrained(name + "/model")
    update = torch.cat([(p.double() - q.double()).flatten() for p, q in zip(model.parameters(), after.parameters(), strict=True)])
    close(name + ", gradient", update / (1 - update.abs()), torch.cat(gradient))


def text(words):
    return " ".join(random.choices(WORDS[:5], k=words))


def check_pairs():
    train("first", CHATS)
    train("dpo", CHATS, max_steps=2)  # only the second step differs from its reference
    check_step("dpo", LM("first/model"), trl.DPOTrainer, trl.DPOConfig, CHATS, ref_model=LM("llama"))
    train("simpo", PAIRS, "preference", task_type="simpo")
    check_step("simpo", LM("llama"), cpo.CPOTrainer, cpo.CPOConfig, PAIRS, keys=dict(loss_type="simpo", cpo_alpha=0, beta=2.5))
    train("reward", CHATS, task_type="reward", base_model=os.path.abspath("scorer"))
    check_step("reward", SCORER("scorer"), trl.RewardTrainer, trl.RewardConfig, CHATS)

    # TRL's supervised terms are means over the tokens of a batch, not over its pairs, and in ORPO they include the prompt. They equal
    # those of the papers if the chosen answers are equally long, and the prompt is one token.
    even = [dict(p, prompt=text(1), chosen=" " + text(4)) for p in PAIRS]
    train("rpo", even, "preference", rpo_alpha=0.5)
    check_step("rpo", LM("llama"), trl.DPOTrainer, trl.DPOConfig, even, ref_model=LM("llama"),
               keys=dict(loss_type=["sigmoid", "sft"], loss_weights=[1, 0.5]))
    train("orpo", even, "preference", task_type="orpo")
    check_step("orpo", LM("llama"), orpo.ORPOTrainer, orpo.ORPOConfig, even)


def check_grpo():
    """A grader program notes Carillon's samples, and TRL gets the same."""
    program = f"""#!{sys.executable}
import json, sys
answers = [json.loads(line) for line in sys.stdin]
open({os.path.abspath("samples.jsonl")!r}, "a").write(json.dumps(answers) + "\\n")
for a in answers:
    print(a["completion"].count("r"))
"""
    prompts, keys = [{"prompt": p["prompt"]} for p in PAIRS], dict(num_generations=4, max_completion_length=8, temperature=0.8)
    train("grpo", prompts, "prompt", graders=[dict(type="program", program=program)], **keys)
    samples = {}  # by prompt; the program sees each lane twice
    for answers in map(json.loads, open("samples.jsonl")):
        for a in answers if len(answers) == 2 * 4 else []:
            samples.setdefault(a["record"]["prompt"], []).append((TOKENIZER.encode(a["completion"]) + [0] * 8)[:8])

    def generate(input_ids, **_):
        return torch.cat([input_ids, torch.tensor([samples[p].pop(0) for p in TOKENIZER.batch_decode(input_ids, skip_special_tokens=True)])], 1)

    model = LM("llama")
    model.generate = generate
    check_step("grpo", model, trl.GRPOTrainer, trl.GRPOConfig, prompts, batch=24, logged="reward", sign=-1, keys=keys,
               reward_funcs=lambda completions, **_: [float(c.count("r")) for c in completions])


def tokens(*messages, **how):
    return TOKENIZER.apply_chat_template(sum(messages, []), return_tensors="pt", return_dict=True, **how)["input_ids"]


def check_reward_adapter():
    train("scores", CHATS, task_type="reward", method="lora")
    carillon("predict", "scores", write("new.jsonl", [dict(prompt=p["prompt"], answer=p["chosen"]) for p in PAIRS]), "--out", "out.jsonl")
    model = peft.AutoPeftModelForSequenceClassification.from_pretrained("scores/adapter", num_labels=1, pad_token_id=TOKENIZER.pad_token_id)
    close("a reward model in PEFT", read("out.jsonl", "score"), torch.cat([model(tokens(c["prompt"], c["chosen"])).logits[0] for c in CHATS]))


def check_openai():
    records = [dict(input=dict(messages=c["prompt"], tools=[]), preferred_output=c["chosen"], non_preferred_output=c["rejected"]) for c in CHATS]
    server = subprocess.Popen([sys.argv[1], "serve", "tiny=./llama", "--dir", "server", "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True)
    try:
        client = openai.OpenAI(base_url=server.stdout.readline().split()[-1], api_key="none")
        file = client.files.create(file=open(write("openai.jsonl", records), "rb"), purpose="fine-tune").id
        job = client.fine_tuning.jobs.create(model="tiny", training_file=file, validation_file=file, extra_body={"carillon": {"watch": "none"}},
                                             method={"type": "dpo", "dpo": {"hyperparameters": {"beta": 0.3, "n_epochs": 20}}})
        deadline = time.monotonic() + 300
        while job.status not in ("succeeded", "failed") and time.monotonic() < deadline:
            time.sleep(0.2)
            job = client.fine_tuning.jobs.retrieve(job.id)
    finally:
        server.terminate()
        server.wait()
    assert job.status == "succeeded" and job.method.type == "dpo" and job.method.dpo.hyperparameters.beta == 0.3, job

    def margin(model, c):
        start, rows = tokens(c["prompt"], add_generation_prompt=True).shape[1], (tokens(c["prompt"], c[key]) for key in ("chosen", "rejected"))
        chosen, rejected = (model(x).logits[0, start - 1:-1].log_softmax(-1).gather(1, x[0, start:, None]).sum() for x in rows)
        return chosen - rejected

    run = f"server/jobs/{job.id}/run"
    tuned, base = peft.AutoPeftModelForCausalLM.from_pretrained(run + "/adapter"), LM("llama")
    ours = json.load(open(run + "/run.json"))["scores"]["metrics"]["rewards/margins"]
    close("the margin of OpenAI's job in PEFT", ours, 0.3 * torch.stack([margin(tuned, c) - margin(base, c) for c in CHATS]).mean())


os.chdir(sys.argv[2])
random.seed(1)
torch.manual_seed(1)
datasets.disable_progress_bars()
t.logging.disable_progress_bar()
TOKENIZER, failures = make_bases(), []
PAIRS = [dict(prompt=text(2 + i), chosen=" " + text(1 + i), rejected=" " + text(6 - i)) for i in range(6)]
CHATS = [{key: [dict(role="user" if key == "prompt" else "assistant", content=p[key].strip())] for key in p} for p in PAIRS]
for check in check_pairs, check_grpo, check_reward_adapter, check_openai:
    check()
sys.exit("\n".join(failures) or None)
