"""Gives the exports of paths_test.go to transformers, sentence-transformers and llama.cpp, and compares with Carillon's evaluation.

It reads the cases from standard input. llama-server must be beside the program in CARILLON_LLAMA_CPP, if that is set."""
import json, os, socket, subprocess, sys, time, urllib.request

import numpy as np
import sentence_transformers
import transformers
from seqeval.metrics.sequence_labeling import get_entities


def near(ours, theirs):
    return np.shape(ours) == np.shape(theirs) and np.allclose(ours, theirs, atol=1e-3), ours, theirs


def equal(ours, theirs):
    return ours == theirs, ours, theirs


def messages(use):
    system = [{"role": "system", "content": use["System"]}] if use["System"] else []
    return system + [{"role": "user", "content": use["Text"]}]


def entities(folder, tokenizer, text):
    model = transformers.AutoModelForTokenClassification.from_pretrained(folder)
    best = model(**tokenizer(text, return_tensors="pt")).logits[0].argmax(-1).tolist()

    words = text.split(" ")
    first_tokens = [len(tokenizer(" ".join(words[:i])).input_ids) for i in range(len(words))]
    tags = [model.config.id2label[best[token]] for token in first_tokens]
    return [(kind, "".join(words[first : last + 1])) for kind, first, last in get_entities(tags)]


def in_python(use):
    folder, text, want = use["Merged"], use["Text"], use["Want"]
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder)

    match use["Task"]:
        case "seq_cls" | "multi_label" | "regression" | "reward":
            model = transformers.AutoModelForSequenceClassification.from_pretrained(folder)
            inputs = tokenizer(text, use["Text2"] or None, return_tensors="pt")
            if use["UsesChatTemplate"]:
                answer = {"role": "assistant", "content": use["Text2"]}
                inputs = tokenizer.apply_chat_template(messages(use) + [answer], return_tensors="pt", return_dict=True)
            return near(use["Logits"], model(**inputs).logits[0].tolist())
        case "token_cls":
            return equal([(e["type"], e["text"].replace(" ", "")) for e in want["Entities"]], entities(folder, tokenizer, text))
        case "embedding":
            return near(want["Vector"], sentence_transformers.SentenceTransformer(folder).encode(text, normalize_embeddings=True))
        case "similarity":
            u, v = sentence_transformers.SentenceTransformer(folder).encode([text, use["Text2"]], normalize_embeddings=True)
            with open(os.path.join(folder, "carillon.json")) as f:
                unit = json.load(f)["unit"]
            return near(want["Value"], unit.get("mean", 0) + unit["std"] * float(u @ v))
        case "reranker":
            scores = sentence_transformers.CrossEncoder(folder).predict([(text, use["Text2"])], activation_fn=lambda x: x)
            return near([want["Value"]], scores)
        case "seq2seq_lm":
            return equal(use["Prompt"], tokenizer(text).input_ids)
    return equal(use["Prompt"], tokenizer.apply_chat_template(messages(use), add_generation_prompt=True, return_dict=False))


def in_llama_cpp(use, program):
    with socket.create_server(("127.0.0.1", 0)) as s:
        port = s.getsockname()[1]

    def post(route, **body):
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/{route}", json.dumps(body).encode()) as response:
            return json.load(response)

    command = [os.path.join(os.path.dirname(program), "llama-server"), "-m", use["GGUF"], "--jinja", "--port", str(port), "-t", "1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            deadline = time.time() + 60
            while True:
                try:
                    prompt = post("apply-template", messages=messages(use))["prompt"]
                    return equal(use["Prompt"], post("tokenize", content=prompt, add_special=True)["tokens"])
                except OSError:
                    if time.time() > deadline or server.poll() is not None:
                        raise
                    time.sleep(0.1)
        finally:
            server.kill()


def check(name, ok, ours, theirs):
    print("ok " if ok else "BAD", name, *[] if ok else [ours, theirs], flush=True)
    return ok


llama = os.environ.get("CARILLON_LLAMA_CPP")
if not llama:
    print("skipped llama.cpp: CARILLON_LLAMA_CPP is not set")

results = []
for name, use in json.load(sys.stdin).items():
    results.append(check(name, *in_python(use)))
    if llama and use["GGUF"]:
        results.append(check(name + " in llama.cpp", *in_llama_cpp(use, llama)))
sys.exit(not all(results))
