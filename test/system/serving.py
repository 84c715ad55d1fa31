"""Runs the program of docs/guides/serving.md with OpenAI's package, and then the package's other calls.

usage: serving.py CARILLON REPOSITORY. Needs openai and transformers. It fetches SmolLM2 and MiniLM."""
import json, os, pathlib, re, subprocess, sys, tempfile

import openai, torch, transformers

CARILLON, BASE, ENCODER = sys.argv[1], "HuggingFaceTB/SmolLM2-135M-Instruct", "sentence-transformers/all-MiniLM-L6-v2"


def carillon(*args):
    return subprocess.run([CARILLON, *map(str, args)], check=True, stdout=subprocess.PIPE, text=True).stdout


def refused(kind, call, **params):
    try:
        call(**params)
    except kind as e:
        return e
    raise AssertionError(f"{params} is accepted")


def check_job(client, job, folder):
    carillon("train", "recipes/data/chats.jsonl", "--base", BASE, "--set", "num_epochs=5", "--out", folder / "by-hand")
    want = json.loads((folder / "by-hand/run.json").read_text())["adapter_sha256"]
    assert job.carillon["adapter_sha256"] == want, (job, want)
    print("the hash of carillon train:", want)
    assert [j.id for j in client.fine_tuning.jobs.list(limit=1)] == [job.id]
    assert job.fine_tuned_model in [m.id for m in client.models.list()]
    assert list(client.fine_tuning.jobs.checkpoints.list(job.id))[0].metrics.train_loss > 0
    refused(openai.ConflictError, client.fine_tuning.jobs.cancel, fine_tuning_job_id=job.id)
    assert client.files.content(job.training_file).read() == pathlib.Path("recipes/data/chats.jsonl").read_bytes()


def check_answers(client, model, answer):
    messages = [{"role": "user", "content": "How do I fix a flat tyre?"}]
    assert answer.startswith("Ahoy"), answer
    assert answer == "".join(c.choices[0].delta.content for c in client.chat.completions.create(model=model, messages=messages, stream=True))
    assert answer == client.completions.create(model=model, prompt=messages[0]["content"]).choices[0].text
    assert refused(openai.BadRequestError, client.chat.completions.create, model=model, messages=messages, presence_penalty=1).param == "presence_penalty"
    refused(openai.NotFoundError, client.chat.completions.create, model="gpt-4o", messages=messages)
    parcel, package, weather = (e.embedding for e in client.embeddings.create(model=ENCODER, input=["Where is my parcel?", "My package is late.", "It rains."]).data)
    assert sum(x * (y - z) for x, y, z in zip(parcel, package, weather)) > 0.2
    want = torch.tensor(transformers.pipeline("feature-extraction", ENCODER)("It rains."))[0].mean(0)
    assert torch.allclose(torch.tensor(weather), want / want.norm(), atol=1e-5)


def main(folder):
    os.chdir(sys.argv[2])
    program = re.search(r"```python\n(.*?)```", pathlib.Path("docs/guides/serving.md").read_text(), re.S)[1]
    server = subprocess.Popen([CARILLON, "serve", BASE, ENCODER, "--dir", folder, "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True)
    try:
        url, names = server.stdout.readline().split()[-1], {}
        exec(program.replace("http://127.0.0.1:8000/v1", url), names)
        client, job = names["client"], names["job"]
        check_answers(client, job.fine_tuned_model, names["reply"].choices[0].message.content)
        print(carillon("verify", folder / "jobs" / job.id / "run", "--url", url, "--name", job.fine_tuned_model))
        check_job(client, job, folder)
    finally:
        server.terminate()
        server.wait()


with tempfile.TemporaryDirectory() as name:
    main(pathlib.Path(name))
