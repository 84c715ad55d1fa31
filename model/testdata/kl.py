"""Writes kl.json: PyTorch's loss and gradients of a task with the KL term, in float64.

The tuned model is the base with sin(1), sin(2), ... / 10 added to each trained tensor. A gradient is stored as its
length and its dot product with the same numbers. The objective is that of model/auxloss.go, times the task's tokens."""
import copy, json, os

import peft, torch, transformers
import torch.nn.functional as F

HERE = os.path.dirname(os.path.abspath(__file__))
WEIGHT = 2.5


def ids(n, step):
    return (torch.arange(n) * step % 50 + 5)[None]


def waves(like):
    return torch.arange(1, like.numel() + 1, dtype=torch.float64).sin().reshape(like.shape) / 10


def case(name, method):
    t5 = name == "t5"
    auto = transformers.AutoModelForSeq2SeqLM if t5 else transformers.AutoModelForCausalLM
    base = auto.from_pretrained(os.path.join(HERE, name), attn_implementation="eager").double().eval()
    model = copy.deepcopy(base)
    if method == "prompt":
        model = peft.get_peft_model(model, peft.PromptTuningConfig(task_type="CAUSAL_LM", num_virtual_tokens=3)).double().eval()
        model.prompt_encoder.default.embedding.weight.data.zero_()
    trained = {"prompt_embeddings" if method == "prompt" else key: p for key, p in model.named_parameters() if p.requires_grad}
    for p in trained.values():
        p.data += waves(p)

    def logits(m, prompt, answer):  # at the positions that predict the answer; for a decoder-only model, all tokens but the first
        if t5:
            return m(input_ids=prompt, labels=answer).logits[0]
        text = torch.cat([prompt, answer], 1)
        return m(input_ids=text, attention_mask=torch.ones_like(text)).logits[0, -text.shape[1] : -1]

    prompt, answer, opening, written = ids(4, 7), ids(5, 3), ids(6, 11), ids(24, 13)
    loss = F.cross_entropy(logits(model, prompt, answer)[-5:], answer[0], reduction="sum")
    q, p = logits(model, opening, written).log_softmax(-1), logits(base, opening, written).log_softmax(-1).detach()
    kl = F.kl_div(q, p, log_target=True, reduction="batchmean")
    (loss + WEIGHT * 5 * kl).backward()
    short = lambda x: float(f"{x.item():.8g}")
    gradients = {key: [short(p.grad.norm()), short((p.grad * waves(p)).sum())] for key, p in trained.items()}
    return {"model": name, "method": method, "weight": WEIGHT, "loss": short(loss), "kl": short(kl), "gradients": gradients}


cases = [case("gpt2", "full"), case("llama", "prompt"), case("t5", "full")]
with open(os.path.join(HERE, "kl.json"), "w") as f:
    f.write("[\n" + ",\n".join(map(json.dumps, cases)) + "\n]\n")
