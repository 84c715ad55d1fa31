"""cards.py CARILLON RUN...: the code in each run's card.md must compute the predictions in its expected.jsonl."""
import contextlib
import io
import json
import pathlib
import re
import sys

import peft
import torch

for run in map(pathlib.Path, sys.argv[2:]):
    code = re.search(r"```python\n(.*?)```", (run / "card.md").read_text(), re.S)[1]

    for record in map(json.loads, (run / "expected.jsonl").read_text().splitlines()):
        variables = {}
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            exec(code.replace("Some text", record["sentence1"]).replace("Another text", record.get("sentence2", "")), variables)

        expected = torch.tensor([record["probabilities"][label] for label in variables["labels"]])
        torch.testing.assert_close(variables["logits"].softmax(-1), expected, atol=1e-4, rtol=0)  # predict writes four decimals
        assert printed.getvalue().split()[-1] == record["prediction"], (run, record)

    if (run / "adapter").exists():
        model = peft.AutoPeftModelForFeatureExtraction.from_pretrained(run / "adapter")
        assert all(p.any() for name, p in model.named_parameters() if "value.lora_B" in name), f"PEFT has not loaded {run}"
    print(run.name, "agrees:", expected.tolist())
