"""Runs OpenAI's package, LangChain, LiteLLM and lm-evaluation-harness against a server, with their defaults.

usage: clients.py CARILLON. Needs these packages and transformers. It fetches SmolLM2."""
import json, os, pathlib, re, subprocess, sys, tempfile, urllib.request

os.environ.update(OPENAI_API_KEY="none", LITELLM_LOCAL_MODEL_COST_MAP="True")
import langchain_openai, litellm, lm_eval, lm_eval.tasks, openai, torch, transformers

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
QUESTION = "What is the capital of France?"


def user(text):
    return {"role": "user", "content": text}


def check_openai(url):
    client, messages = openai.OpenAI(base_url=url, _strict_response_validation=True), []
    for text in "Explain how a bicycle works.", QUESTION, "And of Italy?":
        messages.append(user(text))
        with client.chat.completions.stream(model=MODEL, messages=messages) as stream:
            pieces = [event.delta for event in stream if event.type == "content.delta"]
            choice = stream.get_final_completion().choices[0]
        assert choice.finish_reason == "stop" and choice.message.content == "".join(pieces), choice
        print(f"openai: {len(pieces)} pieces: {choice.message.content[:60]!r}")
        messages.append(choice.message)
    assert "Rome" in choice.message.content

    reply = client.chat.completions.create(model=MODEL, messages=[user(QUESTION)], n=2, logprobs=True, top_logprobs=2)
    first = reply.choices[1].logprobs.content[0]
    assert first.logprob == first.top_logprobs[0].logprob > first.top_logprobs[1].logprob, reply
    response = client.responses.create(model=MODEL, input=QUESTION)
    assert response.output_text == reply.choices[0].message.content, response
    with client.responses.stream(model=MODEL, input=[user(QUESTION), *response.output, user("And of Italy?")]) as stream:
        assert "Rome" in stream.get_final_response().output_text


def check_long_chat(url):
    """The server's memory is flat after the tenth of 50 turns."""
    client, messages, megabytes = openai.OpenAI(base_url=url), [], []
    for turn in range(50):
        messages.append(user(f"What is {turn} + 1?"))
        messages.append(client.chat.completions.create(model=MODEL, messages=messages, max_tokens=6).choices[0].message)
        metrics = urllib.request.urlopen(url.removesuffix("v1") + "metrics").read().decode()
        megabytes.append(round(float(re.search(r"^process_resident_memory_bytes (.*)", metrics, re.M)[1]) / 1e6))
    print("MB after every fifth turn:", megabytes[4::5])
    assert max(megabytes[10:]) < 1.25 * megabytes[9]


def check_langchain(url):
    chat = langchain_openai.ChatOpenAI(base_url=url, model=MODEL)
    answer = chat.invoke(QUESTION)
    assert "Paris" in answer.content and answer.content == "".join(chunk.content for chunk in chat.stream(QUESTION))
    assert "Rome" in chat.invoke([user(QUESTION), answer, {**user("And of Italy?"), "name": "ann"}]).content
    plain = langchain_openai.OpenAI(base_url=url, model=MODEL)
    assert len(plain.batch([QUESTION, "What is the capital of Italy?"], stop=["."])) == 2
    print("LangChain:", answer.content)


def check_litellm(url):
    def ask(*messages, **more):
        return litellm.completion(model="openai/" + MODEL, api_base=url, messages=list(messages), **more)

    answer = ask(user(QUESTION)).choices[0].message
    assert "Rome" in "".join(c.choices[0].delta.content or "" for c in ask(user(QUESTION), answer, user("And of Italy?"), stream=True))
    try:
        ask(user("bell " * 9000))
        raise AssertionError("a prompt beyond the context is accepted")
    except litellm.ContextWindowExceededError:
        print("LiteLLM:", answer.content)


def check_harness(url, folder):
    """The log-likelihoods of a multiple-choice task are those of the harness's own backend for transformers."""
    cities, countries = ["Paris", "Rome", "Madrid", "Buenos Aires"], ["France", "Italy", "Spain", "Argentina"]
    (folder / "capitals.jsonl").write_text("".join(json.dumps({"country": c, "answer": i}) + "\n" for i, c in enumerate(countries)))
    (folder / "capitals.yaml").write_text(json.dumps({
        "task": "capitals", "dataset_path": "json", "dataset_kwargs": {"data_files": {"test": str(folder / "capitals.jsonl")}},
        "test_split": "test", "output_type": "multiple_choice", "doc_to_text": "The capital of {{country}} is",
        "doc_to_choice": cities, "doc_to_target": "answer", "metric_list": [{"metric": "acc"}]}))
    tasks = lm_eval.tasks.TaskManager(include_path=str(folder), include_defaults=False)

    def evaluate(backend, **args):
        result = lm_eval.simple_evaluate(backend, args, tasks=["capitals"], task_manager=tasks, device="cpu", bootstrap_iters=0)
        return torch.tensor([[float(x[0]) for x in s["filtered_resps"]] for s in result["samples"]["capitals"]], dtype=torch.float64)

    ours, theirs = evaluate("local-completions", model=MODEL, base_url=url + "/completions"), evaluate("hf", pretrained=MODEL, dtype="float32")
    off = (ours - theirs).abs().max().item()
    print(f"lm-evaluation-harness: {ours.numel()} log-likelihoods differ from those of transformers by at most {off:.1e}")
    assert off < 1e-4


with tempfile.TemporaryDirectory() as name:
    server = subprocess.Popen([sys.argv[1], "serve", MODEL, "--dir", name, "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True)
    try:
        address = server.stdout.readline().split()[-1]
        check_harness(address, pathlib.Path(name))
        for check in check_long_chat, check_openai, check_langchain, check_litellm:
            check(address)
    finally:
        server.terminate()
        server.wait()
