"""Compares the tokens of published models with those of transformers. Models that the hub does not give are named.

usage: tokens.py CARILLON TESTS, the program and that of test/system. Needs transformers. The texts are given here and in recipes/data."""
import json, pathlib, subprocess, sys, tempfile

import huggingface_hub, transformers

MODELS = """openai-community/gpt2 distilbert/distilgpt2 FacebookAI/roberta-base FacebookAI/xlm-roberta-base
google-bert/bert-base-uncased google-bert/bert-base-cased google-bert/bert-base-multilingual-cased distilbert/distilbert-base-uncased
google-t5/t5-small google/flan-t5-small facebook/bart-large-cnn HuggingFaceTB/SmolLM2-135M-Instruct EleutherAI/pythia-70m
sentence-transformers/all-mpnet-base-v2 sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2 openai/whisper-tiny
answerdotai/ModernBERT-base albert/albert-base-v2 dslim/bert-base-NER Qwen/Qwen2.5-0.5B mistralai/Mistral-7B-v0.1 google/gemma-2b""".split()
TEXTS = ["Hello  world!  It's 12345.67€: café, naïve, 你好世界, Привет мир, مرحبا, 🙂👍🏽 e\u0301", "\ttabs and   spaces   ", "    return x**2  # ok",
         "A" * 50, "a</s>b", "İstanbul ŞIŞLI ß ﬁ ½ ①", "don't won't I'LL THEY'RE", "<s> </s> [MASK] <|endoftext|> <unk> <pad>", "x=1;y=2;;  ...!!??", "नमस्ते दुनिया", "ひらがなカタカナ漢字"]
# Classes and options that no model above has, on the vocabularies of internal/tokenizer/testdata.
CLASSES = [("LlamaTokenizer", "small-llama2", {"legacy": True}), ("LlamaTokenizer", "small-llama2-nonlegacy", {"add_prefix_space": False}),
           ("LlamaTokenizer", "small-llama2-nonlegacy", {"add_bos_token": False, "add_eos_token": True}),
           ("GemmaTokenizer", "small-llama2", {"add_bos_token": True, "add_eos_token": True}), ("Qwen3_5Tokenizer", "qwen2", {}), ("TokenizersBackend", "llama3", {})]
VERSION_4 = transformers.__version__.startswith("4.")


def texts():
    data = pathlib.Path(__file__).parents[2] / "recipes" / "data"
    for name in ("chats.jsonl", "contracts.jsonl"):
        for line in (data / name).read_text(encoding="utf-8").splitlines()[:60]:
            yield from (" ".join(str(v).split()) for v in json.loads(line).values())
    yield from TEXTS


def differs(name, folder, **options):
    lines, tokenizer = list(texts()), transformers.AutoTokenizer.from_pretrained(folder, **options)
    out = subprocess.run([sys.argv[2], "tokenize", folder], input="".join(x + "\n" for x in lines), stdout=subprocess.PIPE, text=True, check=True).stdout
    ours = [[int(i) for i in line.split()] for line in out.splitlines()]
    other = [x for x, ids in zip(lines, ours, strict=True) if tokenizer(x).input_ids != ids]
    print(f"{name}: {len(other)} of {len(lines)} texts have other tokens", *other[:1], flush=True)
    return bool(other)


def differs_when_saved(name, tokenizer):
    """Carillon follows the version that has saved the files."""
    with tempfile.TemporaryDirectory() as folder:
        tokenizer.save_pretrained(folder)
        options = {"legacy": True} if getattr(tokenizer, "legacy", False) else {}  # version 5 does not save it
        return differs(name, folder, **options)


def main():
    huggingface_hub.utils.disable_progress_bars()
    bad = 0
    for name in MODELS:
        try:
            folder = huggingface_hub.snapshot_download(name, allow_patterns=["*.json", "*.txt", "*.model"], ignore_patterns=["*/*"])
        except Exception as e:
            print("not to be had:", name, type(e).__name__, flush=True)
            continue
        bad += differs(name, folder) if VERSION_4 else differs_when_saved(name, transformers.AutoTokenizer.from_pretrained(folder))
    for name, vocabulary, options in CLASSES:
        if VERSION_4:
            print(f"skipped {name} {options}: it needs transformers 5")
            continue
        folder = pathlib.Path(__file__).parents[2] / "internal" / "tokenizer" / "testdata" / vocabulary
        bad += differs_when_saved(f"{name} {options}", getattr(transformers, name).from_pretrained(folder, **options))
    sys.exit(bad > 0)


if __name__ == "__main__":
    main()
