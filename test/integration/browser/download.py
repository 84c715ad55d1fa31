"""Loads a downloaded classifier's adapter with PEFT, which must use each of its tensors.

usage: download.py CARILLON BASE ADAPTER"""
import json, subprocess, sys

import peft, safetensors.torch, torch, transformers

carillon, base, adapter = sys.argv[1:]
predict = [carillon, "predict", adapter, "--base", base]  # a download names its base as the server does
want = json.loads(subprocess.check_output([*predict, "--json", "Where is my parcel?"]))["probabilities"]
model = transformers.AutoModelForSequenceClassification.from_pretrained(base, num_labels=len(want), dtype=torch.float32)
model = peft.PeftModel.from_pretrained(model, adapter).eval()
saved, loaded = safetensors.torch.load_file(adapter + "/adapter_model.safetensors"), peft.get_peft_model_state_dict(model)
assert saved.keys() == loaded.keys() and all(torch.equal(saved[name], loaded[name]) for name in saved), saved.keys() ^ loaded.keys()
print(f"PEFT has loaded all {len(saved)} tensors")
