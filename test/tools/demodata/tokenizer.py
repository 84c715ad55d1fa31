"""Trains the byte-level BPE of demo/base: python tokenizer.py SOURCE.jsonl TOKENIZER.json. Needs the package tokenizers."""
import json
import sys

from tokenizers import ByteLevelBPETokenizer

source, out = sys.argv[1:]
tokenizer = ByteLevelBPETokenizer()
with open(source) as lines:
    tokenizer.train_from_iterator((json.loads(line)["text"] for line in lines), vocab_size=2047)
tokenizer.add_special_tokens(["<|endoftext|>"])  # the last id, as in config.json
tokenizer.save(out)
