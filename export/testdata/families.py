"""Compares Carillon's results with transformers and PEFT, and writes theirs for Carillon to compare: see families_test.go."""
import json, pathlib, sys

import peft, torch, transformers

transformers.logging.set_verbosity_error()
transformers.logging.disable_progress_bar()
torch.set_grad_enabled(False)
IDS = torch.arange(5, 17)[None]
# Version 4 lacks these classes, or has other names for the vision tower that a merge copies from the base model.
ONLY_IN_5 = ("Gemma4", "Qwen3_5", "Ministral3", "Mistral3", "Olmo3ForSequence", "Gemma3ForConditional", "Gemma3ForSequence")


def load(folder, cls=None, complete=False, **keys):
    name = cls or json.loads(pathlib.Path(folder, "config.json").read_text())["architectures"][0]
    model, report = getattr(transformers, name).from_pretrained(
        folder, attn_implementation="eager", output_loading_info=True, ignore_mismatched_sizes=not complete, **keys)
    assert not complete or not report["missing_keys"] and set(report["unexpected_keys"]) <= {"lm_head.weight"}, report  # a merged classifier keeps it
    return model.eval()


def logits(model):
    return model(input_ids=IDS, attention_mask=torch.ones_like(IDS)).logits.flatten()


def compare(result):
    if pathlib.Path(result["Dir"], "adapter_config.json").exists():
        model = peft.PeftModel.from_pretrained(load(result["Base"], result["Class"], num_labels=3), result["Dir"])
    else:
        model = load(result["Dir"], complete=True)
    want = torch.tensor(result["Logits"])
    distance = (logits(model) - want).abs().max() / want.abs().max()
    assert distance < 1e-4, f"the logits are off by {distance:.1e} of the largest"


def write_theirs(result, cls):
    """A LoRA on all linear layers, after training on texts: in a vision tower B is still zero."""
    torch.manual_seed(0)
    task = "SEQ_CLS" if "Sequence" in cls else "TOKEN_CLS" if "Token" in cls else "CAUSAL_LM"
    config = peft.LoraConfig(r=2, target_modules="all-linear", exclude_modules=["score", "classifier"], task_type=task)
    model = peft.get_peft_model(load(result["Base"], cls, num_labels=3), config)
    for name, p in model.named_parameters():
        if "lora_B" in name and not any(tower in name for tower in ("vis", "multi_modal")):
            p.normal_(std=0.05)
    theirs = dict(result, Dir=f"{result['Dir']}-{cls}", Logits=logits(model.eval()).tolist())
    model.save_pretrained(theirs["Dir"])
    model.merge_and_unload().save_pretrained(theirs["Dir"] + "-merged")
    return [theirs, dict(theirs, Dir=theirs["Dir"] + "-merged")]


path, theirs, failed, compared = pathlib.Path(sys.argv[1]), [], 0, 0
for result in json.loads(path.read_text()):
    version4 = transformers.__version__ < "5"
    if version4 and (not result["Dir"].endswith("merged") or result["Class"].startswith(ONLY_IN_5)):
        continue  # it misreads a base model that version 5 has written
    try:
        compare(result)
        compared += 1
        if result["Dir"].endswith("lora"):
            text_only = ["Qwen3_5ForCausalLM"] if result["Class"] == "Qwen3_5ForConditionalGeneration" else []
            for cls in [result["Class"], *text_only]:
                theirs += write_theirs(result, cls)
    except Exception as e:
        failed += 1
        print(f"{result['Dir']}: {type(e).__name__}: {str(e)[:300]}")
print(f"transformers {transformers.__version__}: {compared} results are equal, {failed} are not")
path.write_text(json.dumps(theirs))
sys.exit(failed > 0)
