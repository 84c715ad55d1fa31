"""Goes round in circles between Carillon and the Python libraries, with small random models: Carillon trains and the
library opens the result, the library trains and Carillon opens the result, and Carillon merges both. Each time both
compute the loss on the same examples, and the losses must be equal to 1e-4.

usage: circles.py CARILLON MODELS [--short], the program and a folder of models. Needs torch, transformers, peft and adapters.
With --short, Carillon trains one result of each of six methods, and the libraries only load them."""
import json, os, re, shutil, subprocess, sys, tempfile

import peft, torch, transformers
from transformers.convert_slow_tokenizer import bytes_to_unicode

HAS_ADAPTERS = transformers.__version__.startswith("4.")
if HAS_ADAPTERS:
    import adapters

CARILLON, MODELS = sys.argv[1:3]

# Each pair of model and method, with the method's keys in a recipe and what the library calls it.
PAIRS = [
    ("gpt2", "lora", {"r": 4, "target_modules": ["c_attn", "c_proj"]}, peft.LoraConfig(r=4, target_modules=["c_attn"])),
    ("gpt2", "full", {}, None),
    ("gpt2", "adapter", {}, "double_seq_bn"),
    ("llama", "lora", {"r": 4, "use_dora": True, "target_modules": ["all-linear"]}, peft.LoraConfig(r=4, use_dora=True, use_rslora=True)),
    ("llama", "prefix", {"num_virtual_tokens": 5}, peft.PrefixTuningConfig(num_virtual_tokens=5)),
    ("mistral", "prompt", {"num_virtual_tokens": 5}, peft.PromptTuningConfig(num_virtual_tokens=5)),
    ("qwen3", "lora", {"r": 4, "target_modules": ["q_proj", "v_proj"], "modules_to_save": ["embed_tokens"]},
     peft.LoraConfig(r=4, target_modules=["q_proj", "embed_tokens"])),
    ("gpt2", "lora", {"r": 4, "target_modules": ["c_attn"], "trainable_token_indices": {"wte": [105, 99, 100]}},
     peft.LoraConfig(r=4, target_modules=["c_attn"], trainable_token_indices=[105, 99, 100])),
    ("llama", "lora", {"r": 4, "trainable_token_indices": {"embed_tokens": [103], "lm_head": [1, 103]}},
     peft.LoraConfig(r=4, trainable_token_indices={"embed_tokens": [103], "lm_head": [1, 103]})),
    ("t5", "lora", {"r": 4, "trainable_token_indices": {"shared": [103]}}, peft.LoraConfig(r=4, trainable_token_indices=[103])),
    ("bert-cls", "lora", {"r": 4, "trainable_token_indices": {"word_embeddings": [103]}}, peft.LoraConfig(r=4, trainable_token_indices=[103])),
    ("qwen3", "ia3", {}, peft.IA3Config(target_modules=["k_proj", "v_proj", "down_proj"], feedforward_modules=["down_proj"])),
    ("t5", "lora", {"r": 4, "target_modules": ["q", "v"]}, peft.LoraConfig(r=4)),
    ("t5", "full", {}, None),
    ("bert-cls", "lora", {"r": 4, "target_modules": ["query", "value"]}, peft.LoraConfig(r=4)),
    ("roberta-cls", "adapter", {}, "seq_bn"),
    # After a space comes a task, for which the library gives the model a head.
    ("bert-base multi_label", "lora", {"r": 4, "target_modules": ["query", "value"]}, peft.LoraConfig(r=4)),
    ("gpt2 multi_label", "full", {}, None),
    ("bert-base token_cls", "lora", {"r": 4, "target_modules": ["query", "value"]}, peft.LoraConfig(r=4)),
    ("distilbert-cls token_cls", "full", {}, None),
    ("roberta-cls token_cls", "adapter", {}, "seq_bn"),
    ("gpt2 token_cls", "prefix", {"num_virtual_tokens": 5}, peft.PrefixTuningConfig(num_virtual_tokens=5)),
    ("llama token_cls", "ia3", {}, peft.IA3Config(target_modules=["k_proj", "v_proj", "down_proj"], feedforward_modules=["down_proj"])),
]

# The model, method and recipe keys of each row of --short. The method feature trains the output layer of a language model,
# because its classifiers run only in Carillon.
SHORT = [
    ("t5", "full", {}),
    ("gpt2", "feature", {}),
    ("roberta-cls", "adapter", {}),
    ("mistral", "prompt", {"num_virtual_tokens": 5}),
    ("bert-cls", "lora", {"r": 4, "target_modules": ["query", "value"]}),
    ("llama", "prefix", {"num_virtual_tokens": 5}),
]

TOLERANCE = 1e-4
FULL_MODELS = {"full", "feature"}
MERGED = {"lora", "ia3"}
TASKS = {"t5": "SEQ_2_SEQ_LM", "bert-cls": "SEQ_CLS", "roberta-cls": "SEQ_CLS", "multi_label": "SEQ_CLS", "token_cls": "TOKEN_CLS"}
HEADS = {"multi_label": (transformers.AutoModelForSequenceClassification, {"problem_type": "multi_label_classification", "pad_token_id": 0}),
         "token_cls": (transformers.AutoModelForTokenClassification, {})}
QUESTIONS = [("What rings? ", "The bell."), ("Who pulls? ", "A man with a rope."), ("When? ", "At noon."), ("Why? ", "To call us.")]


class Bytes:
    """A tokenizer with a token for each byte, for a vocabulary of 256 tokens in which two are the end and the padding."""

    def __init__(self, config):
        self.eos, self.pad = config.get("eos_token_id") or 1, 0
        free = (i for i in range(256) if i not in (self.eos, self.pad))
        self.ids = {b: i for b, i in zip(range(254), free)}  # UTF-8 never has the bytes that are left out

    def __call__(self, text):
        return [self.ids[b] for b in text.encode()]

    def save(self, folder):
        letters = bytes_to_unicode()
        vocab = {letters[b]: i for b, i in self.ids.items()} | {"<eos>": self.eos, "<pad>": self.pad}
        special = [{"id": vocab[t], "content": t, "special": True, "single_word": False, "lstrip": False, "rstrip": False, "normalized": False} for t in ("<eos>", "<pad>")]
        level = {"type": "ByteLevel", "add_prefix_space": False, "trim_offsets": True, "use_regex": False}
        write(folder, "tokenizer.json", {"version": "1.0", "added_tokens": special, "pre_tokenizer": level, "decoder": level, "model": {"type": "BPE", "vocab": vocab, "merges": []}})
        write(folder, "tokenizer_config.json", {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "<eos>", "pad_token": "<pad>"})


def write(folder, name, value):
    with open(os.path.join(folder, name), "w") as f:
        json.dump(value, f)


def carillon(*command):
    out = subprocess.run([CARILLON, *command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if out.returncode:
        sys.exit(f"carillon {' '.join(command)}: {out.stderr}")
    return out.stdout


class Circle:
    def __init__(self, folder, name, method):
        name, _, self.task = name.partition(" ")
        self.folder, self.base, self.name, self.method = folder, os.path.join(folder, "base"), name, method
        if self.task:
            torch.manual_seed(1)
            head, keys = HEADS[self.task]
            numbers = {"O": 0, "B-BELL": 1, "I-BELL": 2}
            head.from_pretrained(os.path.join(MODELS, name), id2label=dict(enumerate(numbers)), label2id=numbers, **keys).save_pretrained(self.base)
        else:
            shutil.copytree(os.path.join(MODELS, name), self.base)
        with open(os.path.join(self.base, "config.json")) as f:
            config = json.load(f)
        self.tokens, self.architecture = Bytes(config), config["architectures"][0]
        self.tokens.save(self.base)
        self.labels = config.get("id2label")
        self.data = os.path.join(folder, "data.jsonl")
        with open(self.data, "w") as f:
            f.writelines(json.dumps(self.record(i)) + "\n" for i in range(len(QUESTIONS)))

    def record(self, i):
        question, answer = QUESTIONS[i]
        if self.task == "multi_label":
            return {"text": question + answer, "labels": [self.labels[str(k)] for k in range(3) if i + 3 >> k & 1]}
        if self.task == "token_cls":
            words = (question + answer).split()
            return {"tokens": words, "ner_tags": [self.labels[str(len(word) % 3)] for word in words]}
        if self.labels:
            return {"text": question + answer, "label": self.labels[str(i % 3)]}
        return {"prompt": question, "completion": answer}

    def batches(self):
        """The examples as the libraries want them."""
        for i, (question, answer) in enumerate(QUESTIONS):
            q, a = self.tokens(question), [*self.tokens(answer), self.tokens.eos]
            if self.task == "multi_label":
                yield {"input_ids": [*q, *a[:-1]], "labels": [float(i + 3 >> k & 1) for k in range(3)]}
            elif self.task == "token_cls":  # a word's first token is the space before it, and punctuation is a pre-token
                words = [(self.tokens(" "[:k] + re.sub(r"(?=[.?])", " ", word)), len(word) % 3) for k, word in enumerate((question + answer).split())]
                yield {"input_ids": [x for ids, _ in words for x in ids],
                       "labels": [x for ids, label in words for x in [label] + [-100] * (len(ids) - 1)]}
            elif self.labels:
                yield {"input_ids": [*q, *a[:-1]], "labels": i % 3}
            elif self.name == "t5":
                yield {"input_ids": q, "labels": a}
            else:
                yield {"input_ids": q + a, "labels": [-100] * len(q) + a}

    def model(self, folder=None):
        return getattr(transformers, self.architecture).from_pretrained(folder or self.base, attn_implementation="eager", dtype=torch.float32)

    def losses(self, model):
        for b in self.batches():
            ids = torch.tensor([b["input_ids"]])
            yield model(input_ids=ids, attention_mask=torch.ones_like(ids), labels=torch.tensor([b["labels"]])).loss, 1 if self.labels and self.task != "token_cls" else len([x for x in b["labels"] if x >= 0])

    def loss(self, model):
        """The mean over tokens, or over examples of a classifier."""
        with torch.no_grad():
            rows = list(self.losses(model.eval()))
        return sum(float(loss) * n for loss, n in rows) / sum(n for _, n in rows)

    def here(self, *model):
        """Carillon's loss."""
        return json.loads(carillon("eval", *model, self.data, "--backend", "go", "--json"))["metrics"]["loss"]

    def train_here(self, keys, steps=4):
        recipe = {"base_model": self.base, "datasets": [{"path": self.data, "type": self.task}], "method": self.method, "max_steps": steps, "learning_rate": 0.01,
                  "warmup_ratio": 0, "val_set_size": 0, "lanes": 2, "micro_batch_size": 1, "sequence_len": 48} | ({self.method: keys} if keys else {})
        write(self.folder, "recipe.yaml", recipe)
        out = os.path.join(self.folder, "here")
        return json.loads(carillon("train", os.path.join(self.folder, "recipe.yaml"), "--backend", "go", "--json", "--out", out))["export"]

    def open(self, folder):
        """The library's model with an adapter, or a full model."""
        if self.method in FULL_MODELS:
            return self.model(folder)
        if self.method != "adapter":
            return peft.PeftModel.from_pretrained(self.model(), folder)
        model = self.model()
        adapters.init(model)
        model.load_adapter(folder, use_safetensors=True, set_active=True)
        return model

    def train_there(self, config):
        torch.manual_seed(1)
        model = self.model()
        if self.method == "adapter":
            adapters.init(model)
            model.add_adapter("there", config=config)
            model.train_adapter("there")
        elif self.method != "full":
            config.task_type = TASKS.get(self.task or self.name, "CAUSAL_LM")
            model = peft.get_peft_model(model, config)
        optimizer = torch.optim.AdamW([p for p in model.parameters() if p.requires_grad], lr=0.01)
        for _ in range(4):
            sum(loss for loss, _ in self.losses(model.train())).backward()
            optimizer.step()
            optimizer.zero_grad()
        out = os.path.join(self.folder, "there")
        if self.method == "adapter":
            model.save_adapter(out, "there", use_safetensors=True)
        else:
            model.save_pretrained(out)
        if self.method == "full":
            self.tokens.save(out)
        return out, self.loss(model)

    def both(self, folder):
        """Carillon's loss, the library's, and those of the merged model."""
        if self.method == "full":
            return [self.here(folder), self.loss(self.model(folder))]
        losses = [self.here(folder, "--base", self.base), self.loss(self.open(folder))]
        if self.method in MERGED:
            merged = folder.rstrip("/") + "-merged"
            carillon("export", folder, "--format", "merged", "--base", self.base, "--out", merged)
            losses += [self.here(merged), self.loss(self.model(merged))]
        return losses


def short():
    if not HAS_ADAPTERS:
        sys.exit("the method adapter needs transformers 4: use the Python of test/python/install minimal")

    failed = False
    for name, method, keys in SHORT:
        with tempfile.TemporaryDirectory() as folder:
            circle = Circle(folder, name, method)
            result = circle.train_here(keys, steps=12)

            base = circle.loss(circle.model())
            ours = circle.here(result)
            theirs = circle.loss(circle.open(result))

        # The losses would also agree if both sides ignored the trained weights.
        agrees = abs(ours - theirs) <= TOLERANCE
        learned = base - theirs >= 100 * TOLERANCE
        ok = agrees and learned

        failed |= not ok
        print("ok " if ok else "BAD", name, method, f"loss: base model {base:.6f}, Carillon {ours:.6f}, Python {theirs:.6f}", flush=True)

    sys.exit(failed)


def main():
    bad = 0
    for name, method, keys, config in PAIRS:
        if method == "adapter" and not HAS_ADAPTERS:
            print("skipped", name, method + ": adapters needs transformers 4", flush=True)
            continue
        with tempfile.TemporaryDirectory() as folder:
            circle = Circle(folder, name, method)
            start = circle.loss(circle.model())
            steps = 24 if circle.task == "token_cls" else 4  # A tagger also learns the tags of pre-tokens, which are not scored.
            here = circle.both(circle.train_here(keys, steps))
            there, trained = circle.train_there(config)
            there = [trained, *circle.both(there)]
        ok = all(max(x) - min(x) <= TOLERANCE and min(x) < start - 1e-3 for x in (here, there))
        bad += not ok
        print("ok " if ok else "BAD", name, method, f"{start:.5f}; trained here", *(f"{x:.5f}" for x in here), "; there", *(f"{x:.5f}" for x in there), flush=True)
    sys.exit(bad > 0)


if __name__ == "__main__":
    if "--short" in sys.argv[3:]:
        short()
    else:
        main()
