"""sentences.py CARILLON DIR [classifiers]: compares embedding models and rerankers with sentence-transformers, on tiny random models.

Each job takes one step on all records, in two lanes. With a rate and an epsilon of 1, Adam's first update is u = g / (|g| + 1), so the
result of full fine-tuning gives the gradient g away. The library must also load each result, and compute Carillon's outputs.
"""
import json
import os
import pathlib
import random
import subprocess
import sys

import tokenizers
import torch
import transformers as t
from sentence_transformers import CrossEncoder, SentenceTransformer
from sentence_transformers.cross_encoder import losses as cross_losses
from sentence_transformers.sentence_transformer import losses, modules

WORDS = "bell tower rope bronze ring peal clock hour ask tell any".split()
PROMPTS = {"query": "ask ", "document": "tell ", "other": "any "}
TOLERANCE = 1e-5


def make_bases():
    vocabulary = {word: i for i, word in enumerate(["[SEP]", "[UNK]", "[CLS]", "[PAD]", "[MASK]", *WORDS])}
    core = tokenizers.Tokenizer(tokenizers.models.WordPiece(vocabulary))
    core.pre_tokenizer = tokenizers.pre_tokenizers.BertPreTokenizer()
    core.post_processor = tokenizers.processors.TemplateProcessing("[CLS] $A [SEP]", "[CLS] $A [SEP] $B:1 [SEP]:1", [("[CLS]", 2), ("[SEP]", 0)])
    size = dict(vocab_size=len(vocabulary), hidden_size=16, intermediate_size=16, num_hidden_layers=2, num_attention_heads=2,
                max_position_embeddings=32, initializer_range=0.3, pad_token_id=None)
    for name, model, more in [
        ("bert", t.BertForMaskedLM(t.BertConfig(**size)), dict(pad_token="[UNK]")),
        ("cross", t.BertForSequenceClassification(t.BertConfig(num_labels=1, **size)),
         dict(pad_token="[UNK]", model_input_names=["input_ids", "token_type_ids", "attention_mask"])),
        ("llama", t.LlamaForCausalLM(t.LlamaConfig(**size)), dict(pad_token="[SEP]", eos_token="[SEP]")),  # the end must still be pooled
    ]:
        model.save_pretrained(name)
        t.PreTrainedTokenizerFast(tokenizer_object=core, unk_token="[UNK]", cls_token="[CLS]", sep_token="[SEP]", **more).save_pretrained(name)
    pathlib.Path("bert/tokenizer_config.json").write_text("{}")  # it names no class, like that of bert-base-uncased
    stack = [modules.Transformer("bert"), modules.Pooling(16, "cls"), modules.Dense(16, 12)]
    SentenceTransformer(modules=stack, prompts=PROMPTS, default_prompt_name="other").save("dense", create_model_card=False)


def carillon(*args):
    done = subprocess.run([sys.argv[1], *args], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def write(path, **columns):
    pathlib.Path(path).write_text("".join(json.dumps(dict(zip(columns, row))) + "\n" for row in zip(*columns.values())))


def read(path, key):
    return torch.tensor([json.loads(line)[key] for line in open(path)])


def close(what, ours, theirs):
    error = ((ours - theirs).norm() / theirs.norm()).item()
    print(f"{what}: relative error {error:.1e}", flush=True)
    if not error <= TOLERANCE:
        failures.append(what)


def train(name, base, data, method="full", **keys):
    recipe = dict(base_model=os.path.abspath(base), datasets=[{"path": data}], method=method, lanes=2,
                  micro_batch_size=3, max_steps=1, learning_rate=1, adam_epsilon=1, lr_scheduler="constant", max_grad_norm=0,
                  warmup_ratio=0, compression="q32", sequence_len=24, output_dir=name, **keys)
    pathlib.Path(name + ".yaml").write_text(json.dumps(recipe))
    carillon("train", name + ".yaml")
    return name + ("/model" if method == "full" else "/adapter")


def check_step(name, before, after, loss):
    close(name + ", loss", read(name + "/metrics.jsonl", "loss"), loss)
    loss.backward()
    pairs = [(p, q) for p, q in zip(before.parameters(), after.parameters(), strict=True) if p.grad is not None]
    update = torch.cat([(p.double() - q.double()).flatten() for p, q in pairs])
    close(name + ", gradient", update / (1 - update.abs()), torch.cat([p.grad.flatten() for p, _ in pairs]))


def predicted(result, file, key):
    carillon("predict", result, file, "--out", "predicted.jsonl")
    return read("predicted.jsonl", key)


def check_vectors(result):
    close(result + ", vectors", predicted(result, "triplets.jsonl", "embedding"), SentenceTransformer(result).encode(A, convert_to_tensor=True))


def check_scores(result):
    theirs = CrossEncoder(result, num_labels=1).predict(list(zip(A, B)), activation_fn=torch.nn.Identity(), convert_to_tensor=True)
    close(result + ", scores", predicted(result, "scored.jsonl", "model_score"), theirs)


def check_embeddings():
    def features(*columns):
        return [model.preprocess([PROMPTS[role] + text for text in texts]) for role, texts in columns]

    model, result = SentenceTransformer("dense").eval(), train("matryoshka", "dense", "triplets.jsonl", matryoshka_dims=[6])
    loss = losses.MatryoshkaLoss(model, losses.MultipleNegativesRankingLoss(model), [12, 6])
    check_step("matryoshka", model[0], SentenceTransformer(result)[0], loss(features(("query", A), ("document", B), ("document", C)), None))
    check_vectors(result)

    model, result = SentenceTransformer("dense").eval(), train("cosine", "dense", "scored.jsonl", task_type="similarity")
    tuned = SentenceTransformer(result)
    check_step("cosine", model[0], tuned[0], losses.CosineSimilarityLoss(model)(features(("other", A), ("other", B)), SCORES))
    close("cosines", predicted(result, "scored.jsonl", "prediction"), tuned.similarity_pairwise(tuned.encode(A), tuned.encode(B)))

    check_vectors(train("lora", "dense", "triplets.jsonl", "lora"))
    check_vectors(train("ia3", "bert", "triplets.jsonl", "ia3", pooling="max"))
    check_vectors(train("decoder", "llama", "triplets.jsonl", "lora", pooling="last"))
    for name in "ia3", "decoder":
        carillon("export", name, "--format", "merged", "--out", name + "-merged")
        check_vectors(name + "-merged")


def check_rerankers():
    model, result = CrossEncoder("cross").eval(), train("logistic", "cross", "scored.jsonl", task_type="reranker")
    check_step("logistic", model, CrossEncoder(result), cross_losses.BinaryCrossEntropyLoss(model)([A, B], SCORES))
    check_scores(result)

    model, result = CrossEncoder("cross").eval(), train("softmax", "cross", "triplets.jsonl", loss_type="softmax")
    labels = [torch.tensor([100., 0.])] * len(A)  # ListNet's targets are their softmax
    check_step("softmax", model, CrossEncoder(result), cross_losses.ListNetLoss(model)([A, list(map(list, zip(B, C)))], labels))
    check_scores(train("kept-head", "cross", "triplets.jsonl", "lora"))
    check_scores(train("new-head", "bert", "triplets.jsonl", "lora", task_type="reranker"))


def train_classifiers():
    """Leaves results whose predictions cards.py repeats."""
    write("texts.jsonl", sentence1=A, label=["x", "y", "z"] * 2)
    write("pairs.jsonl", sentence1=A, sentence2=[b + " " + c for b, c in zip(B[::-1], C)][:5] + [" ".join(B)], label=["x", "y"] * 3)
    for name, base, data, method, keys in [
        ("texts-lora", "dense", "texts.jsonl", "lora", {}),
        ("texts-full", "bert", "texts.jsonl", "full", dict(pooling="mean")),
        ("pairs-lora", "dense", "pairs.jsonl", "lora", {}),
        ("pairs-full", "llama", "pairs.jsonl", "full", dict(pooling="weightedmean")),
    ]:
        result = train("classifier-" + name, base, data, method, head_learning_rate=0.05, **keys)
        carillon("predict", result, data, "--out", f"classifier-{name}/expected.jsonl")


os.chdir(sys.argv[2])
random.seed(1)
torch.manual_seed(1)
A, B, C = ([" ".join(random.choices(WORDS, k=3 + i)) for i in range(6)] for _ in range(3))
SCORES, failures = torch.tensor([1, 0, 0.75, 0.25, 0.5, 0.125]), []
write("triplets.jsonl", query=A, positive=B, negative=C)
write("scored.jsonl", query=A, document=B, score=SCORES.tolist())
make_bases()
if sys.argv[3:] == ["classifiers"]:
    train_classifiers()
else:
    check_embeddings()
    check_rerankers()
sys.exit("\n".join(failures) or None)
