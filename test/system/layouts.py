"""Prints testdata/layouts/ids.json: the ids that transformers gives conversations.json with the chat template of a model.

usage: layouts.py MODEL"""
import json
import sys

import transformers

tokenizer = transformers.AutoTokenizer.from_pretrained(sys.argv[1])


def ids_of(conversation, *answer):
    return tokenizer.apply_chat_template(
        [*conversation["messages"], *answer], tools=conversation.get("tools"), add_generation_prompt=not answer, return_dict=False)


lines = []
for name, c in json.load(open("testdata/layouts/conversations.json")).items():
    ids = {"prompt": ids_of(c), "chosen": ids_of(c, c["chosen"]), "rejected": ids_of(c, c["rejected"])}
    lines.append(f'  "{name}": {json.dumps(ids)}')

print("{\n" + ",\n".join(lines) + "\n}")
