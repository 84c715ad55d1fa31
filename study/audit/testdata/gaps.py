"""Writes gaps.json: random predictions of our own, and what fairlearn 0.15 makes of them."""
import json
import pathlib
import random

import fairlearn.metrics as fm

random.seed(1)
cases = []
for classes, groups, n in [("01", "ab", 60), ("01", "aabbbcd", 120), ("012", "abc", 150)]:
    group = [random.choice(groups) for _ in range(n)]
    truth = [random.choice(classes + classes[0] * (g == "a")) for g in group]
    predicted = [t if random.random() < (0.3 if g == "b" else 0.7) else random.choice(classes) for g, t in zip(group, truth)]
    for positive in classes[len(classes) == 2:]:
        y, p = [int(t == positive) for t in truth], [int(t == positive) for t in predicted]
        rates = {"predicted_share": fm.selection_rate, "false_positive_rate": fm.false_positive_rate, "false_negative_rate": fm.false_negative_rate}
        frame = fm.MetricFrame(metrics=rates, y_true=y, y_pred=p, sensitive_features=group)
        gaps = frame.difference().to_dict()
        gaps["demographic_parity"] = fm.demographic_parity_difference(y, p, sensitive_features=group)
        gaps["equalized_odds"] = fm.equalized_odds_difference(y, p, sensitive_features=group)
        cases.append({"group": "".join(group), "truth": "".join(truth), "predicted": "".join(predicted), "class": positive,
                      "rates": frame.by_group.to_dict("index"), "gaps": gaps})
pathlib.Path(__file__).with_suffix(".json").write_text("[\n" + ",\n".join(json.dumps(c) for c in cases) + "\n]\n")
