"""Trains DistilGPT2 with PEFT's prompt tuning, or only its output layer with PyTorch, on the files that methods.py has written.
It prints the validation loss and ROUGE-L, and so tells whether a poor score is Carillon's, the learning rate's or the method's."""
import argparse
import pathlib
import random
import statistics

import peft
import torch
import transformers
from rouge_score.rouge_scorer import RougeScorer

from runs import read_records

BASE = "distilbert/distilgpt2"

# These are Carillon's defaults for this dataset.
TEMPLATE = "text: {text}\nlabel:"
BATCH_SIZE = 8
EPOCHS = 3
VIRTUAL_TOKENS = 20


def load(method):
    """Returns the model without dropout, as Carillon runs it."""
    model = transformers.AutoModelForCausalLM.from_pretrained(BASE).requires_grad_(False)
    if method == "feature":
        model.lm_head.weight = torch.nn.Parameter(model.lm_head.weight.clone())
        return model.eval()

    config = peft.PromptTuningConfig(task_type="CAUSAL_LM", num_virtual_tokens=VIRTUAL_TOKENS, prompt_tuning_init="SAMPLE_VOCAB")
    return peft.get_peft_model(model, config).eval()


def read(tokenizer, file):
    """Returns the records with the tokens of their prompts and answers."""
    records = read_records(file)
    for r in records:
        r["prompt"] = tokenizer.encode(TEMPLATE.format(**r))
        r["answer"] = tokenizer.encode(" " + r["label"]) + [tokenizer.eos_token_id]
    return records


def mean_loss(model, records):
    """Returns the mean cross-entropy of the answers' tokens. Each record runs alone, so it needs no padding."""
    total = 0
    for r in records:
        ids = torch.tensor([r["prompt"] + r["answer"][:-1]])
        logits = model(input_ids=ids, logits_to_keep=len(r["answer"])).logits[0]
        total += torch.nn.functional.cross_entropy(logits, torch.tensor(r["answer"]), reduction="sum")
    return total / sum(len(r["answer"]) for r in records)


def train(model, records, rate):
    order = [r for _ in range(EPOCHS) for r in random.sample(records, len(records))]
    steps = len(order) // BATCH_SIZE

    trainable = [p for p in model.parameters() if p.requires_grad]
    optimizer = torch.optim.AdamW(trainable, rate, weight_decay=0, fused=True)
    schedule = transformers.get_cosine_schedule_with_warmup(optimizer, steps // 10, steps)

    for start in range(0, len(order), BATCH_SIZE):
        mean_loss(model, order[start:start + BATCH_SIZE]).backward()
        torch.nn.utils.clip_grad_norm_(trainable, 1)
        optimizer.step()
        schedule.step()
        optimizer.zero_grad()


def mean_rouge(model, tokenizer, records, max_new_tokens):
    """Returns the ROUGE-L of greedy answers. A batch has prompts of one length, because padding would shift their positions."""
    scorer = RougeScorer(["rougeL"])
    scores = []

    for length in {len(r["prompt"]) for r in records}:
        batch = [r for r in records if len(r["prompt"]) == length]
        ids = torch.tensor([r["prompt"] for r in batch])
        generated = model.generate(input_ids=ids, attention_mask=torch.ones_like(ids), max_new_tokens=max_new_tokens,
                                   do_sample=False, pad_token_id=tokenizer.eos_token_id)

        answers = tokenizer.batch_decode(generated[:, length:], skip_special_tokens=True)
        scores += [scorer.score(r["label"], answer)["rougeL"].fmeasure for r, answer in zip(batch, answers)]
    return statistics.mean(scores)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=pathlib.Path, help="OUT/methods-gpt")
    parser.add_argument("method", choices=("prompt", "feature"))
    parser.add_argument("rate", type=float, help="the learning rate")
    args = parser.parse_args()

    transformers.set_seed(1)
    tokenizer = transformers.AutoTokenizer.from_pretrained(BASE)
    training = read(tokenizer, args.directory / "train.jsonl")
    validation = read(tokenizer, args.directory / "validation.jsonl")

    model = load(args.method)
    train(model, training, args.rate)

    with torch.no_grad():
        print(f"validation loss {mean_loss(model, validation):.3f}", flush=True)
        print(f"ROUGE-L {mean_rouge(model, tokenizer, validation, max(len(r['answer']) for r in training)):.3f}")


if __name__ == "__main__":
    main()
