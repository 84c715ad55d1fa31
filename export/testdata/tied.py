"""Makes testdata/tied: adapters of PEFT that change token embeddings or a head that share one weight, and what the model gives
with them. usage: tied.py MODELS OUT"""
import json, pathlib, sys
import peft, torch, transformers

CASES = {
    "gpt2-save-wte": ("gpt2", ["c_attn"], ["wte"]),
    "gpt2-save-both": ("gpt2", ["c_attn"], ["wte", "lm_head"]),
    "gpt2-lora-both": ("gpt2", ["wte", "lm_head"], None),
    "qwen3-save-head": ("qwen3", ["q_proj"], ["lm_head"]),
    "qwen3-lora-embed": ("qwen3", ["embed_tokens"], None),
    "t5-lora-head": ("t5", ["lm_head"], None),
    "t5-save-embed": ("t5", ["q"], ["embed_tokens"]),
}
models, out = map(pathlib.Path, sys.argv[1:])
for name, (base, targets, save) in CASES.items():
    torch.manual_seed(7)
    config = json.load(open(models / base / "config.json"))
    model = getattr(transformers, config["architectures"][0]).from_pretrained(models / base, attn_implementation="eager")
    assert model.config.tie_word_embeddings, base
    model = peft.get_peft_model(model, peft.LoraConfig(r=2, target_modules=targets, modules_to_save=save)).eval()
    for p in model.parameters():
        if p.requires_grad:
            p.data += 0.05 * torch.randn_like(p)
    ids = torch.arange(5, 13)[None]
    more = {"decoder_input_ids": torch.tensor([[0, 9, 4]])} if base == "t5" else {}
    with torch.no_grad():
        logits = model(input_ids=ids, **more).logits[0]
    model.save_pretrained(out / name)
    (out / name / "README.md").unlink()
    config = json.load(open(out / name / "adapter_config.json"))
    config["base_model_name_or_path"] = base
    json.dump(config, open(out / name / "adapter_config.json", "w"), indent=1)
    json.dump({"base": base, "logits": [[round(x, 5) for x in row] for row in logits.tolist()]}, open(out / name / "expected.json", "w"))
