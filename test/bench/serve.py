"""Measures carillon serve for docs/guides/serving.md: the memory of twenty adapters, fifty clients, and requests a second beside Flask.

usage: serve.py CARILLON FOLDER. Needs Linux, flask, transformers and torch. Runs that are in FOLDER already are not trained again."""
import collections, concurrent.futures, contextlib, csv, http.client, itertools, json, pathlib, re, shutil, socket, statistics, subprocess, sys, time

CARILLON, FOLDER, PORT = sys.argv[1], pathlib.Path(sys.argv[2]), 8123
FLASK = f"""
import logging
from flask import Flask, request
from transformers import pipeline

logging.getLogger("werkzeug").setLevel(logging.ERROR)
app, classify = Flask(__name__), pipeline("text-classification", "{FOLDER}/merged")
app.post("/v1/predict")(lambda: dict(data=classify(request.get_json()["input"])))
app.run(port={PORT})
"""
TEXTS = [row["body"] for row in csv.DictReader(open("recipes/data/new-mails.csv"))][:50]


def carillon(*args):
    return subprocess.run([CARILLON, *map(str, args)], check=True, capture_output=True, text=True).stdout


def make(name, *args):
    if not (FOLDER / name).exists():
        carillon(*args, "--out", FOLDER / name)


def serve(*names):
    return [CARILLON, "serve", *(FOLDER / n for n in names), "--dir", FOLDER / "server", "--listen", f"127.0.0.1:{PORT}"]


@contextlib.contextmanager
def running(command):
    """Starts a server, and yields a function that returns its resident memory in MB."""
    server = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    while server.poll() is None and socket.socket().connect_ex(("127.0.0.1", PORT)):
        time.sleep(0.1)
    try:
        yield lambda: int(re.search(r"VmRSS:\s*(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())[1]) * 1024 // 10**6
    finally:
        server.terminate()
        server.wait()


def ask(route, **params):
    """Returns the answer, or None for 429."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT)) as c:
        c.request("POST", "/v1/" + route, json.dumps(params), {"Content-Type": "application/json"})
        r = c.getresponse()
        assert r.status in (200, 429), r.read()
        return json.load(r) if r.status == 200 else None


def classify(text):
    return (ask("predict", model="mails", input=[text]) or {}).get("data")


def adapters():
    names = [f"chats-{i}" for i in range(20)]
    for name in names:
        shutil.copytree(FOLDER / "chats/adapter", FOLDER / name, dirs_exist_ok=True)
    sizes = []
    for used in (names[:1] * 20, names) * 3:
        with running(serve(*set(used))) as memory:
            for name in used:
                ask("completions", model=name, prompt="Do you rent bikes?", max_tokens=16)
            sizes.append(memory())
    one, twenty = sizes[::2], sizes[1::2]
    print(f"one adapter {one} MB, twenty {twenty} MB: {statistics.median(twenty) / statistics.median(one):.2f} times")


def load(clients, seconds, wanted=None, meanwhile=lambda: None):
    """Returns how many answers of each kind came in a second."""
    start = time.monotonic()

    def client(first):
        counts = collections.Counter()
        for text in itertools.takewhile(lambda _: time.monotonic() < start + seconds, itertools.cycle(TEXTS[first:] + TEXTS[:first])):
            got = classify(text)
            counts["429" if got is None else "wrong" if wanted and got != wanted[text] else "answered"] += 1
            time.sleep(0 if got else 1)  # Retry-After
        return counts

    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        counts = pool.map(client, range(clients))
        meanwhile()
        return {kind: round(n / (time.monotonic() - start), 1) for kind, n in sum(counts, collections.Counter()).items()}


def fifty_clients():
    with running(serve("mails")) as memory:
        wanted, sizes = {text: classify(text) for text in TEXTS}, []
        rates = load(50, 60, wanted, lambda: sizes.extend(time.sleep(10) or memory() for _ in range(6)))
    print(f"fifty clients, a second: {rates}; MB every ten seconds: {sizes}")
    assert "wrong" not in rates


def beside_flask():
    rates = collections.defaultdict(list)
    for name, command in [("carillon", serve("mails")), ("flask", [sys.executable, "-c", FLASK])] * 3:
        with running(command) as memory:
            for text in TEXTS:
                classify(text)
            for clients in (1, 8):
                rates[f"requests a second, {clients} clients", name].append(load(clients, 4)["answered"])
            rates["MB", name].append(memory())
    for (what, name), values in sorted(rates.items()):
        print(f"{what}, {name}: {statistics.median(values)} of {values}")


make("mails", "train", "recipes/data/mails.csv", "--base", "sentence-transformers/all-MiniLM-L6-v2", "--set", "pooling=none")
make("merged", "export", "--format", "merged", FOLDER / "mails")
make("chats", "train", "recipes/data/chats.jsonl", "--base", "HuggingFaceTB/SmolLM2-135M-Instruct", "--set", "max_steps=2", "--set", "watch=none")
for measure in (adapters, fifty_clients, beside_flask):
    measure()
