"""Tiny random checkpoints of model families, with reference logits, losses and gradients.

usage: generate.py OUT [NAME ...]     needs torch, transformers 5 (written with 5.27.1), peft 0.22; no network

Of logits and gradients the files keep only a sample, unless COMPLETE=1 is set:
  models/NAME/                    config.json, model.safetensors; config-v4.json where published files use older keys
  cases/NAME/base.*               batch, logits, loss, the gradient of every parameter (names as in the model in memory)
  cases/NAME/lora.*               a LoRA with non-zero B on the same batch
  cases/NAME/long.*               the same as base, for the longer rows of BLOCKWISE
  cases/mixtral/balanced.*        the same as base, with the gradient of a load-balancing loss of weight 1
  cases/NAME/generate.json        twelve greedy tokens, computed without a cache

The reference runs in float64 on the weights that were read back from the file. Each model is checked:
  * its gradient agrees with central differences, along a random direction;
  * each padded row gives the logits of that row alone, so the losses also hold for packed rows;
  * each key under "matters" changes the logits by far more than the tolerance, so a graph that forgets it fails;
  * config-v4.json gives the logits of config.json.
"""
import copy, importlib.metadata, json, os, pathlib, random, sys, warnings, zlib

os.environ.setdefault("HF_HUB_OFFLINE", "1")
warnings.filterwarnings("ignore")
import numpy, peft, torch, transformers
from safetensors.torch import save_file

torch.set_num_threads(1)
transformers.logging.set_verbosity_error()
transformers.logging.disable_progress_bar()

S, F, L, C = "sliding_attention", "full_attention", "linear_attention", "conv"
SMALL = dict(vocab_size=256, hidden_size=32, intermediate_size=72, num_hidden_layers=2, num_attention_heads=4,
             num_key_value_heads=2, max_position_embeddings=256, pad_token_id=0, bos_token_id=1, eos_token_id=2)
ENCODER = dict(vocab_size=256, hidden_size=32, intermediate_size=48, num_hidden_layers=2, num_attention_heads=4,
               max_position_embeddings=66, num_labels=3)
SHORT, LONG = (16, 9, 13), (150, 64, 77)  # the long rows end inside, at the end of, and behind a chunk of 64 tokens
BLOCKWISE = {"gemma2": (400, 330, 370), "modernbert-cls": (1030, 40, 700)}  # above 1,024 tokens: in one packed row; in the first row


def rope(theta, kind="default", **more):
    return dict(rope_type=kind, rope_theta=float(theta), **more)


YARN = dict(factor=8.0, original_max_position_embeddings=32)
GEMMA3 = dict(SMALL, num_hidden_layers=3, head_dim=16, query_pre_attn_scalar=24, sliding_window=6, layer_types=[S, S, F],
              rope_parameters={S: rope(100), F: rope(10000, "linear", factor=8.0)})
GEMMA3_V4 = dict(rope_parameters=None, layer_types=None, _sliding_window_pattern=None, sliding_window_pattern=3, rope_theta=10000.0,
                 rope_local_base_freq=100.0, rope_scaling=dict(rope_type="linear", factor=8.0))
GEMMA4 = dict(SMALL, head_dim=8, global_head_dim=16, sliding_window=6, layer_types=[S, F], final_logit_softcapping=4.0, hidden_size_per_layer_input=0,
              rope_parameters={S: rope(100), F: rope(1000, "proportional", partial_rotary_factor=0.25)})
MINISTRAL3 = dict(SMALL, head_dim=16, rope_parameters=rope(1000, "yarn", factor=32.0, original_max_position_embeddings=8, beta_fast=32.0, beta_slow=1.0,
                                                          mscale=1.0, mscale_all_dim=1.0, llama_4_scaling_beta=0.3))
QWEN35 = dict(SMALL, num_hidden_layers=3, head_dim=16, layer_types=[L, L, F], linear_key_head_dim=8, linear_value_head_dim=12, linear_num_key_heads=2,
              linear_num_value_heads=4, rope_parameters=rope(1000, partial_rotary_factor=0.5, mrope_section=[2, 1, 1], mrope_interleaved=True))
QWEN35_VISION = dict(image_token_id=255, video_token_id=254, vision_start_token_id=253, vision_end_token_id=252,
                     vision_config=dict(depth=1, hidden_size=16, intermediate_size=16, num_heads=2, patch_size=4, out_hidden_size=32, num_position_embeddings=4))
QWEN_EXPERTS = dict(num_experts=6, num_experts_per_tok=3, moe_intermediate_size=8)
QWEN35_MOE = dict(QWEN35, **QWEN_EXPERTS, num_hidden_layers=2, layer_types=[L, F], shared_expert_intermediate_size=12)
EXPERTS = dict(target_modules=["q_proj"], target_parameters=["gate_up_proj", "down_proj"])
EYES = dict(hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2, image_size=8, patch_size=4)
TOWER = dict(target_modules=r".*language_model\..*\.(\w*_proj\w*)")


def spec(cls, config, matters={}, v4=None, lengths=SHORT, lora={}):
    """matters: other values of keys. v4: keys to set, or with None to remove. lora: further keys of LoraConfig."""
    return dict(cls=cls, config=config, matters=matters, v4=v4, lengths=lengths, lora=lora)


SPECS = {
    # dense decoders
    "qwen3-yarn": spec("Qwen3ForCausalLM", dict(SMALL, head_dim=16, rope_parameters=rope(1000, "yarn", **YARN)),
                       dict(rope_parameters=rope(1000, "yarn", attention_factor=1.0, **YARN)),
                       dict(rope_parameters=None, rope_theta=1000.0, rope_scaling=dict(rope_type="yarn", **YARN))),
    "gemma2": spec("Gemma2ForCausalLM", dict(SMALL, head_dim=16, query_pre_attn_scalar=24, sliding_window=6, attn_logit_softcapping=2.0, final_logit_softcapping=4.0),
                   dict(query_pre_attn_scalar=16, sliding_window=7, attn_logit_softcapping=None, final_logit_softcapping=None),
                   dict(rope_parameters=None, layer_types=None, rope_theta=10000.0)),
    "gemma3": spec("Gemma3ForCausalLM", GEMMA3, dict(query_pre_attn_scalar=16, sliding_window=7, rope_parameters={S: rope(100), F: rope(10000)}), GEMMA3_V4),
    "gemma3-wrapped": spec("Gemma3ForConditionalGeneration", dict(text_config=GEMMA3, vision_config=EYES, mm_tokens_per_image=4, image_token_index=255,
                                                                  boi_token_index=253, eoi_token_index=254), lora=TOWER),
    "gemma4": spec("Gemma4ForCausalLM", dict(GEMMA4, attention_k_eq_v=True, num_global_key_value_heads=1),
                   dict(sliding_window=7, final_logit_softcapping=None, rope_parameters={S: rope(100), F: rope(1000)}),
                   dict(per_layer_config=None, global_head_dim=16, num_global_key_value_heads=1)),
    "gemma4-e": spec("Gemma4ForCausalLM", dict(GEMMA4, num_hidden_layers=6, layer_types=[S, S, F, S, S, F], num_kv_shared_layers=3, use_double_wide_mlp=True,
                                               hidden_size_per_layer_input=8, vocab_size_per_layer_input=256), dict(sliding_window=7)),
    "gemma4-wrapped": spec("Gemma4ForConditionalGeneration", dict(text_config=GEMMA4, image_token_id=255, video_token_id=254, audio_token_id=253, vision_config=dict(
                           EYES, num_key_value_heads=2, head_dim=8, position_embedding_size=4, use_clipped_linears=True)), lora=TOWER),
    "gemma4-unified": spec("Gemma4UnifiedForCausalLM", GEMMA4),
    "gemma4-unified-wrapped": spec("Gemma4UnifiedForConditionalGeneration", dict(text_config=GEMMA4, image_token_id=255, video_token_id=254, audio_token_id=253), lora=TOWER),
    "ministral": spec("MinistralForCausalLM", dict(SMALL, head_dim=8, sliding_window=6, layer_types=[S, F]), dict(sliding_window=7)),
    "phi3": spec("Phi3ForCausalLM", dict(SMALL, hidden_size=64, tie_word_embeddings=True, original_max_position_embeddings=32,
                                         rope_parameters=rope(1000, "longrope", partial_rotary_factor=0.75, original_max_position_embeddings=32,
                                                              short_factor=[1.0, 1.1, 1.3, 1.6, 2.0, 2.5], long_factor=[1.0, 2.0, 4.0, 6.0, 7.0, 8.0])),
                 dict(max_position_embeddings=32)),
    "ministral3": spec("Ministral3ForCausalLM", MINISTRAL3, dict(rope_parameters=dict(MINISTRAL3["rope_parameters"], llama_4_scaling_beta=0.0))),
    "mistral3-wrapped": spec("Mistral3ForConditionalGeneration", dict(text_config=dict(MINISTRAL3, model_type="ministral3"), image_token_index=255,
                                                                      vision_config=dict(EYES, model_type="pixtral", head_dim=8)), lora=TOWER),
    "smollm3": spec("SmolLM3ForCausalLM", dict(SMALL, no_rope_layers=[1, 0], rope_parameters=rope(1000)), dict(no_rope_layers=[1, 1])),
    "olmo3": spec("Olmo3ForCausalLM", dict(SMALL, sliding_window=6, layer_types=[S, F], rope_parameters={S: rope(500000), F: rope(500000, "yarn", **YARN)}),
                  dict(sliding_window=7, rope_parameters={S: rope(500000, "yarn", **YARN), F: rope(500000, "yarn", **YARN)}),
                  dict(rope_parameters=None, rope_theta=500000.0, rope_scaling=dict(rope_type="yarn", **YARN))),
    "granite": spec("GraniteForCausalLM", dict(SMALL, embedding_multiplier=3.0, residual_multiplier=0.4, attention_multiplier=0.6, logits_scaling=1.5, tie_word_embeddings=True),
                    dict(embedding_multiplier=1.0, residual_multiplier=1.0, attention_multiplier=8 ** -0.5, logits_scaling=1.0)),
    "granite4": spec("GraniteMoeHybridForCausalLM", dict(SMALL, embedding_multiplier=3.0, residual_multiplier=0.4, attention_multiplier=0.6, logits_scaling=1.5,
                     tie_word_embeddings=True, shared_intermediate_size=48, num_local_experts=0, num_experts_per_tok=0, mamba_n_heads=8, time_step_limit=None, layer_types=[F, F],
                     position_embedding_type="rope", rope_parameters=rope(1000)), dict(position_embedding_type=None),
                     dict(rope_parameters=None, rope_theta=1000.0, layer_types=["attention"] * 2, init_method="mup", normalization_function="rmsnorm", time_step_limit=None)),
    # hybrids
    "lfm2": spec("Lfm2ForCausalLM", dict(SMALL, num_hidden_layers=3, layer_types=[C, F, C], intermediate_size=100, block_multiple_of=8, rope_parameters=rope(1000))),
    "qwen3_5": spec("Qwen3_5ForCausalLM", QWEN35, dict(rope_parameters=dict(QWEN35["rope_parameters"], partial_rotary_factor=1.0)), lengths=LONG),
    "qwen3_5-wrapped": spec("Qwen3_5ForConditionalGeneration", dict(text_config=QWEN35, **QWEN35_VISION), lora=TOWER),
    # mixtures of experts
    "granitemoe": spec("GraniteMoeForCausalLM", dict(SMALL, intermediate_size=8, num_local_experts=6, num_experts_per_tok=3, residual_multiplier=0.4,
                       tie_word_embeddings=True), dict(num_experts_per_tok=2), lora=EXPERTS),
    "mixtral": spec("MixtralForCausalLM", dict(SMALL, intermediate_size=8, num_local_experts=6, sliding_window=6), dict(num_experts_per_tok=3), lora=EXPERTS),
    "qwen3_moe": spec("Qwen3MoeForCausalLM", dict(SMALL, **QWEN_EXPERTS), dict(norm_topk_prob=True), dict(num_local_experts=None, num_experts=6), lora=EXPERTS),
    "qwen3_5_moe": spec("Qwen3_5MoeForCausalLM", QWEN35_MOE, dict(num_experts_per_tok=2), lora=EXPERTS),
    "qwen3_5_moe-wrapped": spec("Qwen3_5MoeForConditionalGeneration", dict(QWEN35_VISION, text_config=QWEN35_MOE), lora=EXPERTS),
    "gemma4-moe": spec("Gemma4ForCausalLM", dict(GEMMA4, enable_moe_block=True, tie_word_embeddings=False, num_experts=6, top_k_experts=3, moe_intermediate_size=8), dict(top_k_experts=2), lora=EXPERTS),
    # encoders
    "modernbert-cls": spec("ModernBertForSequenceClassification", dict(ENCODER, num_hidden_layers=4, local_attention=6, classifier_pooling="mean", pad_token_id=0, bos_token_id=1,
                           eos_token_id=2, cls_token_id=1, sep_token_id=2, rope_parameters={S: rope(100), F: rope(10000)}), dict(local_attention=8, classifier_pooling="cls"),
                           dict(rope_parameters=None, layer_types=None, global_attn_every_n_layers=3, global_rope_theta=10000.0, local_rope_theta=100.0)),
    "mpnet-cls": spec("MPNetForSequenceClassification", dict(ENCODER, pad_token_id=1), lengths=(40, 9, 13)),
    "embeddinggemma": spec("Gemma3TextModel", dict(GEMMA3, use_bidirectional_attention=True), dict(sliding_window=8, use_bidirectional_attention=False)),
}


class Float64(torch.overrides.TorchFunctionMode):
    """transformers asks for float32 inside norms, softmax and rotary tables. In this mode it gets float64."""

    def __enter__(self):
        torch.set_default_dtype(torch.float64)
        return super().__enter__()

    def __exit__(self, *error):
        torch.set_default_dtype(torch.float32)
        return super().__exit__(*error)

    def __torch_function__(self, f, types, args=(), kwargs=None):
        wide = lambda x: torch.float64 if x is torch.float32 else x
        f = torch.Tensor.double if f is torch.Tensor.float else f
        return f(*map(wide, args), **{k: wide(v) for k, v in (kwargs or {}).items()})


def noise(shape, key):
    """The same float32 values, also in Float64."""
    return torch.from_numpy(numpy.random.RandomState(zlib.crc32(key.encode())).randn(*shape).astype("float32"))


def randomise(model, name):
    """No norm is the identity, no bias is zero, and some heads of a delta net remember for hundreds of tokens."""
    scalars = [(k, b) for k, b in model.named_buffers() if k.endswith("layer_scalar")]
    for key, p in [*model.named_parameters(), *scalars]:
        n = noise(p.shape, name + "/" + key)
        if key.endswith("A_log"):
            value = torch.linspace(-6, 2, len(p))
        elif key.endswith("bias"):
            value = 0.1 * n
        elif p.ndim == 1:  # a gain, stored around 1, or around 0 where the graph adds the 1
            value = p.detach().round() + 0.2 * n
        else:
            value = n * (0.5 if "relative_attention_bias" in key or ".conv" in key and p.ndim == 3 else 0.2 if "embed" in key else 0.15)
        p.data.copy_(value)
    if any(".experts." in key for key in model.state_dict()):
        skew_routing(model)


@torch.no_grad()
def skew_routing(model):
    """All embeddings share a large component, by which the first layer gives expert 0 all tokens, and expert 1 none."""
    model.get_input_embeddings().weight[:, 0] = 4
    router = next(p for key, p in model.named_parameters() if key.endswith((".gate.weight", "router.weight", "router.proj.weight")))
    router[:, 0] = 0
    router[:2] = 0
    router[0, 0], router[1, 0] = 0.5, -0.5


def check_routing(model, task, batch):
    chosen = []
    hooks = [m.register_forward_pre_hook(lambda _, args: chosen.append(args[1])) for key, m in model.named_modules() if key.endswith(".experts")]
    run(model, task, batch)
    for hook in hooks:
        hook.remove()
    assert not hooks or (chosen[0] == 0).any(1).all() and (chosen[0] != 1).all(), "the first layer's routing is not skewed"


def task_of(s):
    return "classification" if s["cls"].endswith("Classification") else "embedding" if s["cls"].endswith("Model") else "causal_lm"


def batch_of(s):
    shape = len(s["lengths"]), max(s["lengths"])
    ids, mask, labels = torch.full(shape, s["config"].get("pad_token_id", 0)), torch.zeros(shape, dtype=torch.long), torch.full(shape, -100)
    for b, (n, skipped) in enumerate(zip(s["lengths"], (0, 4, 6))):
        r = random.Random(f"causal/{b}")
        ids[b, :n], mask[b, :n] = torch.tensor([r.randrange(3, 250) for _ in range(n)]), 1
        labels[b, skipped:n] = ids[b, skipped:n]
    labels[2, 9] = -100
    return dict(input_ids=ids, attention_mask=mask, labels=labels if task_of(s) == "causal_lm" else torch.tensor([2, 0, 1]))


def run(model, task, batch):
    """Logits, zero at padding, and each row's loss. An embedding model's "logits" are its mean-pooled states."""
    ids, mask, labels = batch["input_ids"], batch["attention_mask"], batch["labels"]
    out = model(input_ids=ids, attention_mask=mask, **({} if task == "classification" else dict(use_cache=False)))
    if task == "causal_lm":
        each = torch.nn.functional.cross_entropy(out.logits[:, :-1].transpose(1, 2), labels[:, 1:], reduction="none")
        return out.logits * mask[..., None], each.sum(1)
    logits = out.logits if task == "classification" else (out.last_hidden_state * mask[..., None]).sum(1) / mask.sum(1, keepdim=True)
    return logits, torch.nn.functional.cross_entropy(logits, labels, reduction="none")


def build(s, keys, weights=None):
    """A model from the keys of a config.json."""
    cls = getattr(transformers, s["cls"])
    config = cls.config_class.from_dict(copy.deepcopy({k: v for k, v in keys.items() if k != "dtype"}))
    model = cls._from_config(config, attn_implementation="eager", experts_implementation="eager", dtype=torch.get_default_dtype())
    if weights:
        model.load_state_dict(weights)
    return model.eval()


def distance(a, b):
    return ((a.double() - b.double()).abs().max() / b.abs().max()).item()


def gradients(model, task, batch):
    logits, losses = run(model, task, batch)
    named = [(k, p) for k, p in model.named_parameters() if p.requires_grad]
    grads = torch.autograd.grad(losses.sum(), [p for _, p in named], allow_unused=True)
    return logits.detach(), losses.detach(), {k: g for (k, _), g in zip(named, grads) if g is not None}


@torch.no_grad()
def check_gradient(model, task, batch, grads, step=1e-7):
    params = dict(model.named_parameters())
    start, way, ends = {k: params[k].clone() for k in grads}, {k: noise(g.shape, "way/" + k).double() for k, g in grads.items()}, []
    for by in (step, -step, 0):
        for k in grads:
            params[k].copy_(start[k] + by * way[k])
        ends.append(run(model, task, batch)[1].sum().item())
    error = abs((ends[0] - ends[1]) / (2 * step) / sum((grads[k] * way[k]).sum().item() for k in grads) - 1)
    assert error < 1e-5, f"the gradient is {error:.1e} from central differences"
    return error


def reference(make, task, batch):
    """The model in float64, its results, and how far plain float32 is from them."""
    logits32, _, grads32 = gradients(make(), task, batch)
    with Float64():
        model = make().double()
        logits, losses, grads = gradients(model, task, batch)
        differences = check_gradient(model, task, batch, grads)
    top = max(g.abs().max() for g in grads.values())
    check = dict(logits=distance(logits32, logits), grad=max(((grads32[k] - g).abs().max() / top).item() for k, g in grads.items()))
    tokens = (batch["labels"][:, 1:] != -100).sum(1).tolist() if task == "causal_lm" else [1] * len(losses)
    facts = dict(task=task, loss_sum=losses.sum().item(), tokens=sum(tokens), per_example_loss=losses.tolist(), per_example_tokens=tokens,
                 float32_check={k: dict(max_rel=float(f"{v:.3g}")) for k, v in check.items()}, central_differences=float(f"{differences:.3g}"))
    return model, dict(logits=logits, per_example_loss=losses), grads, facts


def balancing_gradients(model, batch, tokens):
    """Those of transformers' load-balancing loss, as a mean over single layers, for a loss that is summed over tokens."""
    mask, c = batch["attention_mask"], model.config
    layers = model(input_ids=batch["input_ids"], attention_mask=mask, output_router_logits=True).router_logits
    loss_of = transformers.models.mixtral.modeling_mixtral.load_balancing_loss_func
    loss = tokens * sum(loss_of((logits,), c.num_local_experts, c.num_experts_per_tok, mask) for logits in layers) / len(layers)
    names, params = zip(*model.named_parameters())
    return dict(zip(names, torch.autograd.grad(loss, params, materialize_grads=True)))


def write_json(path, value):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value, indent=1) + "\n")


def sample(x, n):
    """The elements that sampled in fixtures_test.go selects, and then the largest magnitude."""
    x = x.flatten()
    if os.environ.get("COMPLETE") or len(x) <= n + 1:
        return x
    return torch.cat([x[torch.arange(n) * 7919 % len(x)], x.abs().max()[None]])


def write_case(path, tensors, grads, facts):
    libraries = {n: importlib.metadata.version(n) for n in ("torch", "transformers", "peft")}
    write_json(path.with_suffix(".json"), dict(facts, libraries=libraries))
    tensors = tensors | {"logits": sample(tensors["logits"], 512)} | {"grad/" + k: sample(g, 32) for k, g in grads.items()}
    assert all(t.isfinite().all() for t in tensors.values())
    narrow = {k: t.detach().to(torch.float32 if t.is_floating_point() else torch.int32).contiguous().clone() for k, t in tensors.items()}
    save_file(narrow, path.with_suffix(".safetensors"), metadata={"format": "pt"})


@torch.no_grad()
def check_model(s, model, keys, weights, batch, logits):
    """Returns how much each key under "matters" changes the logits."""
    task = task_of(s)
    check_routing(model, task, batch)
    for b, n in enumerate(s["lengths"]):
        row = {k: v[b:b + 1, :n] if v.ndim == 2 else v[b:b + 1] for k, v in batch.items()}
        assert distance(run(model, task, row)[0][0], logits[b, :n] if task == "causal_lm" else logits[b]) < 1e-9, f"padding changes row {b}"
    with_keys = lambda changed: distance(run(build(s, changed, weights).double(), task, batch)[0], logits)
    matters = {k: float(f"{with_keys(keys | {k: v}):.3g}") for k, v in s["matters"].items()}
    assert all(d > 2e-3 for d in matters.values()), f"a key hardly matters: {matters}"
    assert not s["v4"] or with_keys(older(keys, s["v4"])) < 1e-9, "config-v4.json gives other logits"
    return matters


def older(keys, changes):
    return {k: v for k, v in (keys | changes).items() if k not in changes or v is not None}


@torch.no_grad()
def greedy(model, prompt):
    ids, margin = list(prompt), float("inf")
    for _ in range(12):
        best = model(input_ids=torch.tensor([ids]), use_cache=False).logits[0, -1].topk(2)
        ids.append(best.indices[0].item())
        margin = min(margin, (best.values[0] - best.values[1]).item())
    return dict(prompt=prompt, tokens=ids[len(prompt):], min_margin=margin)


def make(out, name, s):
    task, batch, folder, cases = task_of(s), batch_of(s), out / "models" / name, out / "cases" / name
    torch.manual_seed(0)
    first = build(s, s["config"])
    randomise(first, name)
    first.save_pretrained(folder)
    (folder / "generation_config.json").unlink(missing_ok=True)
    weights = type(first).from_pretrained(folder, dtype=torch.float32).state_dict()
    assert all(torch.equal(v, weights[k]) for k, v in first.state_dict().items()), "the file has other weights"
    keys = json.loads((folder / "config.json").read_text())
    if s["v4"]:
        write_json(folder / "config-v4.json", older(keys, s["v4"]))
    about = dict(model="models/" + name, model_class=s["cls"])

    model, tensors, grads, facts = reference(lambda: build(s, keys, weights), task, batch)
    with Float64():
        matters = check_model(s, model, keys, weights, batch, tensors["logits"])
        if task == "causal_lm":
            write_json(cases / "generate.json", [greedy(model, row[:n].tolist()) for row, n in zip(batch["input_ids"], (7, 3, 1))])
    write_case(cases / "base", tensors | {"input/" + k: v for k, v in batch.items()}, grads, about | facts | dict(matters=matters))

    if name == "mixtral":
        with Float64():
            added = balancing_gradients(model, batch, facts["tokens"])
        write_case(cases / "balanced", tensors, {k: g + added[k] for k, g in grads.items()}, about | facts | dict(batch="base.safetensors"))

    if name in BLOCKWISE:
        long = batch_of(s | dict(lengths=BLOCKWISE[name]))
        _, tensors, grads, long_facts = reference(lambda: build(s, keys, weights), task, long)
        write_case(cases / "long", tensors | {"input/" + k: v for k, v in long.items()}, grads, about | long_facts)

    lora = dict(r=4, lora_alpha=8, target_modules="all-linear", task_type=dict(causal_lm="CAUSAL_LM", classification="SEQ_CLS").get(task)) | s["lora"]

    def tuned():
        m = peft.get_peft_model(build(s, keys, weights), peft.LoraConfig(**lora)).eval()
        for k, p in m.named_parameters():
            if "lora_" in k:
                p.data.copy_(0.1 * noise(p.shape, name + "/" + k))
        return m

    model, tensors, grads, lora_facts = reference(tuned, task, batch)
    saved = lambda k: k.replace(".modules_to_save.default", "").replace(".default", "")
    tensors |= {"init/" + saved(k): p for k, p in model.named_parameters() if k in grads}
    write_case(cases / "lora", tensors, {saved(k): g for k, g in grads.items()}, about | lora_facts | dict(method="lora", peft_config=lora, batch="base.safetensors"))
    check = facts["float32_check"]
    print(f"{name:17} loss {facts['loss_sum']:9.3f}  float32: logits {check['logits']['max_rel']:.1e} grad {check['grad']['max_rel']:.1e}  "
          f"differences {facts['central_differences']:.0e}  matters {min(matters.values(), default='-')}", flush=True)


def main():
    if len(sys.argv) < 2 or set(sys.argv[2:]) - set(SPECS):
        sys.exit(__doc__ + "\nnames: " + " ".join(SPECS))
    failed = 0
    for name in sys.argv[2:] or SPECS:
        try:
            make(pathlib.Path(sys.argv[1]), name, SPECS[name])
        except Exception as e:
            failed += 1
            print(f"{name}: FAILED: {type(e).__name__}: {e}", flush=True)
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
