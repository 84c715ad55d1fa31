#!/usr/bin/env python3
"""Runs steps of a fine-tuning method in PyTorch, one for each line on standard input.

    python3 test/bench/methods.py write SHAPE DIR          writes a model with random weights
    python3 test/bench/methods.py step SHAPE METHOD DIR    runs steps on it
    python3 test/bench/methods.py generate DIR PROMPT N    continues a prompt by N tokens

make bench runs it in turns with Carillon (test/bench/methods.go), on the same weights and
tokens. A step is a forward and a backward pass, for method feature only a forward pass. The
output is JSON lines: first the loss and the number of trained parameters, then the time of
each step, and last the peak memory of the process. The method adapter needs transformers 4.
"""
import json
import os
import resource
import sys
import time

import torch
import transformers
from transformers import AutoModelForCausalLM, AutoTokenizer, BertConfig, BertForSequenceClassification, GPT2Config, GPT2LMHeadModel, T5Config, T5ForConditionalGeneration

# The default configurations of transformers have the shapes of gpt2, bert-base-uncased and t5-small.
SHAPES = {
    "gpt2": (GPT2LMHeadModel, lambda: GPT2Config(resid_pdrop=0, embd_pdrop=0, attn_pdrop=0)),
    "bert": (BertForSequenceClassification, lambda: BertConfig(hidden_dropout_prob=0, attention_probs_dropout_prob=0, num_labels=2)),
    "t5": (T5ForConditionalGeneration, lambda: T5Config(dropout_rate=0, decoder_start_token_id=0)),
    "llama": (AutoModelForCausalLM, None),  # its directory is given
}
TASKS = {"gpt2": "CAUSAL_LM", "bert": "SEQ_CLS", "t5": "SEQ_2_SEQ_LM", "llama": "CAUSAL_LM"}
TARGETS = {"gpt2": ["c_attn"], "bert": ["query", "value"], "t5": ["q", "v"], "llama": ["q_proj", "v_proj"]}
R, ALPHA, VIRTUAL = 8, 16, 20


def main():
    if sys.argv[1] == "write":
        return write(*sys.argv[2:])
    if sys.argv[1] == "generate":
        return generate(*sys.argv[2:])
    shape, method, directory, rows, length, target, lanes = *sys.argv[2:5], *map(int, sys.argv[5:9])
    torch.set_num_threads(os.cpu_count())
    model = SHAPES[shape][0].from_pretrained(directory, dtype=torch.float32)
    step = stepper(shape, method, model, batch(shape, rows, length, target), lanes)
    report(**step())
    for _ in sys.stdin:
        start, used = time.perf_counter(), time.process_time()
        step()
        report(seconds=time.perf_counter() - start, cpu=time.process_time() - used)
    report(peak=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024)


def write(shape, directory):
    torch.manual_seed(0)
    model, config = SHAPES[shape]
    model(config()).save_pretrained(directory)


def generate(directory, prompt, tokens):
    model = AutoModelForCausalLM.from_pretrained(directory, dtype=torch.float32)
    tokenizer = AutoTokenizer.from_pretrained(directory)
    out = model.generate(**tokenizer(prompt, return_tensors="pt"), max_new_tokens=int(tokens), do_sample=False)
    print(tokenizer.decode(out[0]))


def report(**values):
    print(json.dumps(values), flush=True)


def numbers(rows, length, first):
    """The token ids of the benchmark: the i-th is 1 + (first + 7919·i) mod 30000."""
    return (1 + (first + 7919 * torch.arange(rows * length)) % 30000).reshape(rows, length)


def batch(shape, rows, length, target):
    ids = numbers(rows, length, 13)
    labels = {"bert": torch.arange(rows) % 2, "t5": numbers(rows, target, 17) if target else None}.get(shape, ids)
    return {"input_ids": ids, "attention_mask": torch.ones_like(ids), "labels": labels}


def stepper(shape, method, model, inputs, lanes):
    if method == "feature":
        return encoder(shape, model, inputs)
    model = adapted(shape, method, model)
    model.train()
    trained = sum(p.numel() for p in model.parameters() if p.requires_grad)
    lane = {k: v[:len(v) // lanes] for k, v in inputs.items()}

    def step():
        model.zero_grad(set_to_none=True)
        total = 0
        for _ in range(lanes):
            loss = model(**lane).loss / lanes
            loss.backward()
            total += loss.item()
        return {"loss": total, "trained": trained, "versions": versions()}
    return step


def encoder(shape, model, inputs):
    """A step of method feature: the mean of the last hidden states of each text."""
    model.eval()
    base = {"gpt2": lambda: model.transformer, "bert": lambda: model.bert, "t5": lambda: model.encoder}[shape]()
    inputs = {k: v for k, v in inputs.items() if k != "labels"}

    def step():
        with torch.inference_mode():
            x = base(**inputs).last_hidden_state.mean(1)
        return {"loss": x.abs().mean().item(), "trained": 0, "versions": versions()}
    return step


def adapted(shape, method, model):
    """The model, prepared for a method."""
    if method != "prefix":
        model.config.use_cache = False
    if method == "full":
        return model
    if method == "adapter":
        import adapters
        adapters.init(model)
        model.add_adapter("a", config="seq_bn")
        model.train_adapter("a")
        return model
    import peft
    config = {
        "lora": lambda: peft.LoraConfig(task_type=TASKS[shape], r=R, lora_alpha=ALPHA, target_modules=TARGETS[shape], fan_in_fan_out=shape == "gpt2"),
        "prompt": lambda: peft.PromptTuningConfig(task_type=TASKS[shape], num_virtual_tokens=VIRTUAL),
        "prefix": lambda: peft.PrefixTuningConfig(task_type=TASKS[shape], num_virtual_tokens=VIRTUAL),
        "ia3": lambda: peft.IA3Config(task_type=TASKS[shape]),
    }[method]()
    return peft.get_peft_model(model, config)


def versions():
    return f"torch {torch.__version__}, transformers {transformers.__version__}"


if __name__ == "__main__":
    main()
