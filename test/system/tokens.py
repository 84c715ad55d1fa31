"""Compares the tokens of published models with those of transformers. Models that the hub does not give are named.

usage: tokens.py CARILLON TESTS, the program and that of test/system. Needs transformers. The texts are given here and in recipes/data."""
import json, pathlib, subprocess, sys

import huggingface_hub, transformers

MODELS = """openai-community/gpt2 distilbert/distilgpt2 FacebookAI/roberta-base FacebookAI/xlm-roberta-base
google-bert/bert-base-uncased google-bert/bert-base-cased google-bert/bert-base-multilingual-cased distilbert/distilbert-base-uncased
google-t5/t5-small google/flan-t5-small facebook/bart-large-cnn HuggingFaceTB/SmolLM2-135M-Instruct EleutherAI/pythia-70m
sentence-transformers/all-mpnet-base-v2 sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2 openai/whisper-tiny
albert/albert-base-v2 dslim/bert-base-NER Qwen/Qwen2.5-0.5B mistralai/Mistral-7B-v0.1 google/gemma-2b""".split()
TEXTS = ["Hello  world!  It's 12345.67€: café, naïve, 你好世界, Привет мир, مرحبا, 🙂👍🏽 e\u0301", "\ttabs and   spaces   ", "    return x**2  # ok",
         "A" * 50, "İstanbul ŞIŞLI ß ﬁ ½ ①", "don't won't I'LL THEY'RE", "<s> </s> [MASK] <|endoftext|> <unk> <pad>", "x=1;y=2;;  ...!!??", "नमस्ते दुनिया", "ひらがなカタカナ漢字"]


def texts():
    data = pathlib.Path(__file__).parents[2] / "recipes" / "data"
    for name in ("chats.jsonl", "contracts.jsonl"):
        for line in (data / name).read_text(encoding="utf-8").splitlines()[:60]:
            yield from (" ".join(str(v).split()) for v in json.loads(line).values())
    yield from TEXTS


def main():
    huggingface_hub.utils.disable_progress_bars()
    lines, bad = list(texts()), 0
    for name in MODELS:
        try:
            folder = huggingface_hub.snapshot_download(name, allow_patterns=["*.json", "*.txt", "*.model"], ignore_patterns=["*/*"])
        except Exception as e:
            print("not to be had:", name, type(e).__name__, flush=True)
            continue
        tokenizer = transformers.AutoTokenizer.from_pretrained(folder)
        out = subprocess.run([sys.argv[2], "tokenize", folder], input="".join(x + "\n" for x in lines), stdout=subprocess.PIPE, text=True, check=True).stdout
        ours = [[int(i) for i in line.split()] for line in out.splitlines()]
        other = [x for x, ids in zip(lines, ours, strict=True) if tokenizer(x).input_ids != ids]
        bad += bool(other)
        print(f"{name}: {len(other)} of {len(lines)} texts have other tokens", *other[:1], flush=True)
    sys.exit(bad > 0)


if __name__ == "__main__":
    main()
