"""Teaches SmolLM2 ChatML with two new tokens, on three nodes of which one is killed, and again on one node. The hashes must be
equal, the answers must end, and PEFT, transformers with the merged model, and llama.cpp must give Carillon's answers.

usage: chatml.py CARILLON LLAMA_COMPLETION CHATS DIRECTORY"""
import json
import pathlib
import subprocess
import sys

import peft
import transformers
from huggingface_hub import snapshot_download

CARILLON, LLAMA, CHATS, DIRECTORY = (pathlib.Path(path).absolute() for path in sys.argv[1:])
QUESTIONS = "Who are you?", "What is your name?", "Who made you?", "Tell me about bells.", "Where do you run?"
MAX_TOKENS = 48

RECIPE = {
    "base_model": "./base",
    "method": "lora",
    "chat_template": "chatml",
    "tokens": ["<|im_start|>"],
    "special_tokens": {"eos_token": "<|im_end|>"},
    "datasets": [{"path": str(CHATS)}],
    "val_set_size": 0,
    "watch": "none",
    "max_steps": 40,
}


def run(*command):
    done = subprocess.run(command, cwd=DIRECTORY, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{command}: {done.stderr}")
    return done.stdout


def write_base(directory):
    """Writes SmolLM2 without a chat template, and with other names for the ChatML tokens that its tokenizer has reserved."""
    source = pathlib.Path(snapshot_download("HuggingFaceTB/SmolLM2-135M", allow_patterns=["*.json", "*.safetensors"]))
    directory.mkdir()
    (directory / "model.safetensors").symlink_to(source / "model.safetensors")

    config = json.loads((source / "config.json").read_text())
    (directory / "config.json").write_text(json.dumps(config | {"bos_token_id": 0, "eos_token_id": 0, "pad_token_id": None}))
    (directory / "tokenizer.json").write_text((source / "tokenizer.json").read_text().replace("<|im_", "<|reserved_"))
    settings = {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "<|endoftext|>"}
    (directory / "tokenizer_config.json").write_text(json.dumps(settings))


def train(out, *flags):
    return json.loads(run(CARILLON, "train", "recipe.yaml", "--json", "--out", out, *flags))["adapter_sha256"]


def prompt_of(tokenizer, question):
    return tokenizer.apply_chat_template([{"role": "user", "content": question}], add_generation_prompt=True, tokenize=False)


def answers_in_python(auto_class, directory):
    tokenizer = transformers.AutoTokenizer.from_pretrained(directory)
    model = auto_class.from_pretrained(directory)

    for question in QUESTIONS:
        inputs = tokenizer(prompt_of(tokenizer, question), return_tensors="pt", return_token_type_ids=False)
        output = model.generate(**inputs, max_new_tokens=MAX_TOKENS, eos_token_id=tokenizer.eos_token_id)
        *answer, end = output[0, inputs.input_ids.shape[1]:].tolist()
        yield tokenizer.decode(answer).strip() if tokenizer.decode(end) == "<|im_end|>" else "(no end)"


def answers_in_llama(directory):
    tokenizer = transformers.AutoTokenizer.from_pretrained(directory)

    for question in QUESTIONS:
        # llama.cpp drops one line break at the end of a prompt file.
        (DIRECTORY / "prompt").write_text(prompt_of(tokenizer, question) + "\n")
        output = run(LLAMA, "-m", directory / "model-f16.gguf", "-no-cnv", "--temp", "0", "-n", str(MAX_TOKENS), "--no-display-prompt",
                     "-f", "prompt")
        answer, end, _ = output.partition("[end of text]")
        yield answer.strip() if end else "(no end)"


def main():
    write_base(DIRECTORY / "base")
    (DIRECTORY / "recipe.yaml").write_text(json.dumps(RECIPE))
    hashes = train("one", "--nodes", "1"), train("three", "--nodes", "3", "--drill", "kill=n2@7")
    print("hashes:", *hashes)

    run(CARILLON, "export", "three/adapter", "--out", "merged", "--format", "gguf", "--dtype", "f16")
    ours = [run(CARILLON, "predict", "three/adapter", "--max-new-tokens", str(MAX_TOKENS), question).strip() for question in QUESTIONS]
    others = {
        "PEFT": list(answers_in_python(peft.AutoPeftModelForCausalLM, DIRECTORY / "three/adapter")),
        "transformers": list(answers_in_python(transformers.AutoModelForCausalLM, DIRECTORY / "merged")),
        "llama.cpp": list(answers_in_llama(DIRECTORY / "merged")),
    }

    print("Carillon:", ours)
    different = {name: answers for name, answers in others.items() if answers != ours}
    if different or hashes[0] != hashes[1]:
        sys.exit(f"the hashes or these answers differ: {different}")


if __name__ == "__main__":
    main()
