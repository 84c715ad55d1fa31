"""Makes large datasets of a realistic shape, by recombining the sentences of small real ones, and a tiny model to train on them.

A made-up word or number follows each passage, so that no two records are equal, and a tokenizer's cache of words keeps missing, as it
does on real text.
"""
import json
import math
import multiprocessing
import random
import shutil
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path


class Writer:
    """Writes text from the datasets in a directory with the layout of test/quality/README.md."""

    def __init__(self, data):
        def lines(name):
            return (Path(data) / name).read_text(encoding="utf-8", errors="replace").splitlines()

        medical = [json.loads(line) for line in lines("objectives/medquad-pairs-train.jsonl")]
        tables = lines("agnews/train.tsv") + lines("agnews/test.tsv") + lines("tasks/goemotions/train.tsv")

        self.random = random.Random(1)
        self.questions = [record["anchor"] for record in medical]
        self.passages = [line.split("\t")[0] for line in tables] + [record["positive"] for record in medical]
        self.words = sorted({word for passage in self.passages for word in passage.split() if word.isalpha() and len(word) > 5})

    def rare_word(self):
        r = self.random
        if r.random() < 0.3:
            return str(r.randrange(10**5))
        return r.choice(self.words)[:4] + r.choice(self.words)[-4:]

    def prose(self, median, sigma, most):
        """Returns a text whose length in characters has a log-normal distribution."""
        size = min(most, int(self.random.lognormvariate(math.log(median), sigma)) + 1)

        parts, length = [], 0
        while length < size:
            parts.append(self.random.choice(self.passages) + " " + self.rare_word() + self.random.choice((". ", ". ", ".\n\n")))
            length += len(parts[-1])
        return "".join(parts)[:size].strip() or "Yes."

    def chat(self):
        """Returns a conversation of 1.7 kB on average. 85% have one answer, 13% two to four, and 2% five to twelve."""
        r = self.random
        u = r.random()
        answers = 1 if u < 0.85 else r.randint(2, 4) if u < 0.98 else r.randint(5, 12)

        messages = []
        if r.random() < 0.3:
            messages.append({"role": "system", "content": "You are a careful assistant. Answer in plain words."})
        for _ in range(answers):
            question = f"{self.prose(120, 1.0, 20_000)} {self.rare_word()}. {r.choice(self.questions)}"
            messages.append({"role": "user", "content": question})
            messages.append({"role": "assistant", "content": self.prose(600, 0.8, 30_000)})
        return messages

    def write_chats(self, path, count):
        with open(path, "w", encoding="utf-8") as f:
            for i in range(count):
                record = {"id": f"chat-{i}", "source": f"set-{self.random.randrange(15)}", "messages": self.chat()}
                f.write(json.dumps(record, ensure_ascii=False) + "\n")

    def write_text(self, path, size):
        """Writes about size bytes of plain text."""
        with open(path, "w", encoding="utf-8") as f:
            while size > 0:
                passages = self.random.choices(self.passages, k=20)
                size -= f.write(" ".join(passages) + f" {self.rare_word()}.\n")


def write_tiny_model(out):
    """Writes a Llama of two layers and width 16, with random weights and the tokenizer of SmolLM2-135M-Instruct."""
    # On Linux, a child process inherits its parent's peak memory, so the measuring process must not import torch.
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        pool.submit(save_tiny_model, out).result()


def save_tiny_model(out):
    import torch
    from huggingface_hub import hf_hub_download
    from transformers import AutoConfig, AutoModelForCausalLM

    source = "HuggingFaceTB/SmolLM2-135M-Instruct"
    sizes = dict(hidden_size=16, intermediate_size=16, num_hidden_layers=2, num_attention_heads=1, num_key_value_heads=1, head_dim=16)

    torch.manual_seed(1)
    AutoModelForCausalLM.from_config(AutoConfig.from_pretrained(source, **sizes), dtype=torch.float32).save_pretrained(out)
    for name in ("tokenizer.json", "tokenizer_config.json", "special_tokens_map.json"):
        shutil.copyfile(hf_hub_download(source, name), Path(out) / name)
