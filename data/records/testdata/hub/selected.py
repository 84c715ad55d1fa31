"""Writes selected.json: the files that `datasets` selects in each repository of layouts.yaml.

For each configuration, and for "" as the default, it has the files of each split, or null if `datasets` refuses.
"""

import json
import os
import tempfile
from pathlib import Path

import datasets
import yaml

HERE = Path(__file__).parent


def splits_of(root: Path, name: str) -> dict[str, list[str]] | None:
    try:
        builder = datasets.load_dataset_builder(str(root), name or None)
    except ValueError, FileNotFoundError, yaml.YAMLError:
        return None
    return {str(split): [os.path.relpath(file, root) for file in files] for split, files in builder.config.data_files.items()}


def names_in(header: str) -> list[str]:
    try:
        configs = (yaml.safe_load(header) or {}).get("configs", [])
    except yaml.YAMLError:
        return []
    return [config["config_name"] for config in configs if "config_name" in config]


def main() -> None:
    lines = []
    for layout in yaml.safe_load((HERE / "layouts.yaml").read_text()):
        with tempfile.TemporaryDirectory() as directory:
            root = Path(directory)
            for file in layout["files"]:
                (root / file).parent.mkdir(parents=True, exist_ok=True)
                (root / file).write_text("{}")
            if "card" in layout:
                (root / "README.md").write_text(f"---\n{layout['card']}\n---\n")
            if "metadata" in layout:
                (root / ".huggingface.yaml").write_text(layout["metadata"])

            names = ["", "en", *names_in(layout.get("metadata", layout.get("card", "")))]
            selected = {name: splits_of(root, name) for name in names}
            lines.append(f"{json.dumps(layout['about'])}: {json.dumps(selected)}")

    (HERE / "selected.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main()
