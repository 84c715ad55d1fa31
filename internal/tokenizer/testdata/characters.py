"""Reads a JSON list of texts, and prints what the components of the tokenizers library make of them, in the format of parts.jsonl."""

import json
import sys

from tokenizers import Regex, normalizers, pre_tokenizers

NORMALIZERS = [
    normalizers.BertNormalizer(),
    normalizers.Lowercase(),
    normalizers.NFC(),
    normalizers.NFKD(),
    normalizers.StripAccents(),
]

PRE_TOKENIZERS = [
    pre_tokenizers.BertPreTokenizer(),
    pre_tokenizers.ByteLevel(add_prefix_space=False),
    pre_tokenizers.Digits(),
    pre_tokenizers.Punctuation(),
    pre_tokenizers.Whitespace(),
    pre_tokenizers.Split(Regex(r"\p{Lu}*[\p{Ll}\p{M}]+|\p{L}+|\p{N}+|[\p{P}\p{S}]+"), "isolated"),
    pre_tokenizers.Split(Regex(r"\d+|[^\w\s]+"), "isolated"),
    pre_tokenizers.Split(Regex(r"\w+"), "isolated"),
    pre_tokenizers.Split(Regex("[\u0800-\u4e00]+"), "isolated"),
]

texts = json.load(sys.stdin)
print(json.dumps({"texts": texts}))

for component in NORMALIZERS:
    want = [[component.normalize_str(text)] for text in texts]
    print(json.dumps({"normalizer": json.loads(component.__getstate__()), "want": want}))

for component in PRE_TOKENIZERS:
    want = [[word for word, _ in component.pre_tokenize_str(text)] for text in texts]
    print(json.dumps({"pre_tokenizer": json.loads(component.__getstate__()), "want": want}))
