"""The eight tasks of the benchmark of defaults: data for training and for testing, as lines of JSON.

AG News (test.tsv, train.tsv: text, class) and SST-2 (train.tsv: sentence, label) are looked for in --data. The other
texts are Carillon's own: those of recipes/data, or made here from lists of words."""
import csv, json, pathlib, random

RECIPES = pathlib.Path(__file__).parents[2] / "recipes" / "data"

# The defaults were chosen on the first five tasks. The last three only judge them.
TASKS = ["news", "reviews", "prices", "chats", "pairs", "rare", "german", "summaries"]
BASES = {"chats": "smollm2", "summaries": "t5-small", "german": "multilingual-minilm"}  # the others: minilm
METRICS = {"prices": "r2", "chats": "validation_loss", "summaries": "validation_loss", "rare": "macro_f1"}  # the others: accuracy


def read(path, header):
    with open(path, encoding="utf-8", newline="") as f:
        return [r for r in csv.reader(f, delimiter="\t", quoting=csv.QUOTE_NONE)][header:]


def news(data, r):
    rows = [{"text": t, "label": c} for t, c in read(data / "agnews/train.tsv", 0) if c]
    r.shuffle(rows)
    return rows[:240], rows[-500:]


def sentences(data, r):
    rows = [{"text": t.strip(), "label": "good" if c == "1" else "bad"} for t, c in read(data / "sst2/train.tsv", 1) if len(t.split()) > 5]
    r.shuffle(rows)
    return rows


def reviews(data, r):
    rows = sentences(data, r)
    return rows[:2000], rows[-1000:]


def rare(data, r):
    """One review of ten is bad."""
    good, bad = ([x for x in sentences(data, r) if x["label"] == c] for c in ("good", "bad"))
    rows = good[:1350] + bad[:150]
    r.shuffle(rows)
    return rows[:1000], rows[-500:]


def pairs(data, r):
    """Is a headline, which is in a text's first twelve words, about this subject?"""
    texts = read(data / "agnews/test.tsv", 0)
    subjects = sorted({c for _, c in texts})
    r.shuffle(texts)
    rows = []
    for i, (text, subject) in enumerate(texts[:1500]):
        other = r.choice([s for s in subjects if s != subject])
        rows.append({"text": " ".join(text.split()[:12]), "text2": other if i % 2 else subject, "label": "no" if i % 2 else "yes"})
    r.shuffle(rows)
    return rows[:1000], rows[-500:]


def prices(_, r):
    """What does the thing of an advert cost?"""
    things = {"chair": 40, "table": 120, "lamp": 25, "sofa": 300, "bicycle": 180, "bookcase": 90}
    states = {"new": 1.0, "hardly used": 0.8, "used": 0.5, "worn": 0.3, "broken": 0.1}
    kinds = {"simple": 0.8, "solid oak": 1.6, "designer": 2.5, "children's": 0.6, "plain": 0.9}
    ends = ["Collect it in the evening.", "Delivery is possible.", "From a home without pets.", "We are moving.", "No returns."]
    rows = []
    for _ in range(900):
        thing, state, kind = r.choice(list(things)), r.choice(list(states)), r.choice(list(kinds))
        price = things[thing] * states[state] * kinds[kind] * r.uniform(0.9, 1.1)
        rows.append({"text": f"For sale: {kind} {thing}, {state}. {r.choice(ends)}", "label": round(price, 1)})
    return rows[:400], rows[-500:]


def german(_, r):
    """Mails to a shop, in German. Half of the sentences say nothing about the subject."""
    said = {
        "Lieferung": ["Wo bleibt mein Paket?", "Die Sendung ist seit Tagen unterwegs.", "Der Bote hat nicht geklingelt.", "Wann kommt die Bestellung an?", "Das Paket liegt beim Nachbarn, aber bei welchem?"],
        "Rechnung": ["Der Betrag stimmt nicht.", "Mir wurde zweimal Geld abgebucht.", "Ich brauche einen Beleg für das Finanzamt.", "Der Gutschein wurde nicht abgezogen.", "Kann ich in Raten zahlen?"],
        "Rückgabe": ["Die Hose ist zu eng.", "Ich möchte den Artikel zurückschicken.", "Bekomme ich mein Geld wieder?", "Die Farbe gefällt mir nicht.", "Wie kann ich umtauschen?"],
        "Konto": ["Ich habe mein Passwort vergessen.", "Die Anmeldung schlägt fehl.", "Bitte löschen Sie meine Daten.", "Meine Adresse hat sich geändert.", "Ich bekomme keine E-Mail zur Bestätigung."],
    }
    noise = ["Guten Tag!", "Ich bin seit Jahren Kunde.", "Bitte antworten Sie bald.", "Vielen Dank im Voraus.", "Ich habe schon zweimal angerufen.", "Das ärgert mich sehr.", "Mit freundlichen Grüßen"]
    rows = []
    for _ in range(740):
        label = r.choice(sorted(said))
        parts = [r.choice(said[label])] + r.sample(noise, 2)
        r.shuffle(parts)
        rows.append({"text": " ".join(parts), "label": label})
    return rows[:240], rows[-500:]


def own(name, validation):
    def make(_, r):
        rows = [json.loads(line) for line in open(RECIPES / name, encoding="utf-8")]
        r.shuffle(rows)
        return rows[validation:], rows[:validation]
    return make


MAKE = {"news": news, "reviews": reviews, "prices": prices, "pairs": pairs, "rare": rare, "german": german, "chats": own("chats.jsonl", 12), "summaries": own("contracts.jsonl", 24)}


def write(task, data, folder):
    """Writes a task's train.jsonl and test.jsonl into folder."""
    for name, rows in zip(("train", "test"), MAKE[task](pathlib.Path(data), random.Random(task))):
        with open(pathlib.Path(folder) / (name + ".jsonl"), "w", encoding="utf-8") as f:
            f.writelines(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)
