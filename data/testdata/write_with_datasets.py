"""Generates records, and has the library datasets convert them.

    write_with_datasets.py DIR SEED COUNT

For each kind, it writes KIND.jsonl itself. The library then writes KIND.parquet, and the directory KIND.saved with Arrow files.
"""

import json
import random
import sys
from pathlib import Path

import datasets

WORDS = ["bell", "Tromsø", "a/b", 'say "hi"', "🙂", "back\\slash", "line\nbreak", "鐘", "12 o'clock", "<tag>", "{braces}", "null"]
NAMES = ["city", "day", "owner", "size", "tags", "where"]


def text(r):
    return " ".join(r.choices(WORDS, k=r.randint(2, 6)))


def value(r, depth=0):
    """Returns any JSON value. Its fractions are short, because the library rounds those in JSON values to ten digits."""
    match r.randrange(7 if depth < 2 else 5):
        case 0:
            return None
        case 1:
            return r.random() < 0.5
        case 2:
            return r.randint(-(10**12), 10**12)
        case 3:
            return r.randint(-99, 99) + 0.25
        case 4:
            return text(r)
        case 5:
            return [value(r, depth + 1) for _ in range(r.randrange(3))]
        case _:
            return {name: value(r, depth + 1) for name in r.sample(NAMES, r.randrange(3))}


def turns(r, count):
    return [{"role": role, "content": text(r)} for _ in range(count) for role in ("user", "assistant")]


def chat(r, _):
    """All messages have the same keys, so the library stores them as structs."""
    system = [{"role": "system", "content": text(r)}] * r.randrange(2)
    return {"messages": system + turns(r, r.randint(1, 3))}


def marked_chat(r, _):
    """The messages differ in their keys, so the library stores them as JSON."""
    messages = turns(r, r.randint(2, 3))
    messages[1]["weight"] = r.randrange(2)
    if r.random() < 0.5:
        messages[-1]["reasoning_content"] = text(r)
    if r.random() < 0.5:
        messages[0]["content"] = [{"type": "text", "text": text(r)}, {"type": "text", "text": text(r)}]
    return {"messages": messages}


def tool(name, properties):
    parameters = {"type": "object", "properties": properties}
    return {"type": "function", "function": {"name": name, "parameters": parameters}}


def calling(r, name, arguments):
    call = {"type": "function", "function": {"name": name, "arguments": arguments}}
    question, answer = turns(r, 1)
    return [question, {"role": "assistant", "content": "", "tool_calls": [call]}, {"role": "tool", "content": text(r)}, answer]


def chat_with_tools(r, _):
    """Only the tools vary. The library stores them as structs with JSON inside."""
    tools = [tool(name, {key: {"type": "string", "default": value(r)} for key in r.sample(NAMES, 2)}) for name in ("ring", "toll")]
    return {"messages": turns(r, 1), "tools": tools}


def chat_with_calls(r, i):
    """The arguments have any keys and any values, also nulls."""
    arguments = {name: value(r) for name in r.sample(NAMES, r.randrange(4))}
    return {"messages": calling(r, "ring", arguments), "tools": chat_with_tools(r, i)["tools"]}


def padded_calls(r, i):
    """The library pads these with nulls. The first record has all keys, and so decides their order."""
    names = [name for name in NAMES if i == 0 or name == NAMES[0] or r.random() < 0.5]
    tools = [tool("ring", {name: {"type": "string"} for name in names})]
    return {"messages": calling(r, "ring", {name: text(r) for name in names}), "tools": tools}


def preference(r, _):
    return {"prompt": text(r), "chosen": " yes " + text(r), "rejected": " no " + text(r)}


def chat_preference(r, i):
    question, call, *_ = calling(r, "ring", {name: value(r) for name in r.sample(NAMES, 2)})
    answer = {"role": "assistant", "content": text(r)}
    chosen, rejected = r.sample([call, answer], 2)
    return {"prompt": [question], "chosen": [chosen], "rejected": [rejected], "tools": chat_with_tools(r, i)["tools"]}


def main(out, seed, count):
    datasets.disable_progress_bars()

    for generate in (chat, marked_chat, chat_with_tools, chat_with_calls, padded_calls, preference, chat_preference):
        r = random.Random(f"{seed} {generate.__name__}")
        records = [generate(r, i) for i in range(count)]

        source = out / f"{generate.__name__}.jsonl"
        source.write_text("".join(json.dumps(record) + "\n" for record in records))

        if generate is padded_calls:
            converted = datasets.Dataset.from_list(records)
        else:
            converted = datasets.Dataset.from_json(str(source), cache_dir=str(out / "cache"))

        has_json = "Json" in str(converted.features)
        assert has_json == (generate not in (chat, padded_calls, preference)), (generate.__name__, converted.features)

        converted.to_parquet(source.with_suffix(".parquet"), batch_size=count // 3)
        converted.save_to_disk(source.with_suffix(".saved"), num_shards=2)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
