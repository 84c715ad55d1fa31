"""The tasks of `make quality`: their datasets, base models and metrics. README.md lists the sources."""
import csv
import dataclasses
import itertools
import random
from collections.abc import Callable

from runs import read_records

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
DISTILBERT = "distilbert/distilbert-base-uncased"
SMOLLM2 = "HuggingFaceTB/SmolLM2-135M-Instruct"
T5 = "google-t5/t5-small"


@dataclasses.dataclass(frozen=True)
class Task:
    read: Callable  # DATA -> (records to train on, records to test on); None tests on the rest of the first
    kind: str  # Carillon's dataset type
    size: int  # the records of a sample
    base: str = MINILM
    test_size: int = 1000
    by_default: bool = True  # False: it runs only if --tasks names it
    held_out: bool = False  # no default may be chosen by its score
    shots: int = 0  # if set, a sample has this many records of each of size / shots random classes
    noise: float = 0  # the fraction of the training labels that are replaced by another class

    @property
    def samples(self):
        return (1, 2, 3) if self.base == MINILM else (1,)

    @property
    def metric(self):
        return METRICS[self.kind][0]

    def split(self, data, sample):
        """Returns the training and test records of a random sample."""
        train, test = self.read(data)
        random.Random(sample).shuffle(train)
        if test is None:
            test = train[self.size:]
        else:
            random.Random(0).shuffle(test)
        if self.shots:
            train, test = few_shots(train, test, self.size // self.shots, self.shots, random.Random(sample))
        train = train[:self.size]
        if self.noise:
            add_noise(train, self.noise, random.Random(sample))
        return train, test[:self.test_size]

    def score(self, test, predictions):
        if len(predictions) != len(test):
            raise ValueError(f"{len(predictions)} predictions for {len(test)} records")
        return float(METRICS[self.kind][1]([r["label"] for r in test], predictions))


def few_shots(train, test, classes, shots, rng):
    """The classes take turns in the training records, so that each prefix of them is stratified."""
    names = rng.sample(sorted({r["label"] for r in train}), classes)
    by_class = [[r for r in train if r["label"] == name][:shots] for name in names]
    return [r for turn in zip(*by_class) for r in turn], [r for r in test if r["label"] in names]


def add_noise(records, fraction, rng):
    names = sorted({r["label"] for r in records})
    for r in rng.sample(records, round(fraction * len(records))):
        r["label"] = rng.choice([name for name in names if name != r["label"]])


def calibration_error(labels, predictions, probabilities, bins=15):
    """The expected calibration error of the predicted classes (Guo et al., 2017, equation 3)."""
    gaps = [0] * bins
    for label, prediction, p in zip(labels, predictions, probabilities):
        gaps[min(int(p * bins), bins - 1)] += p - (label == prediction)
    return sum(map(abs, gaps)) / len(labels)


def accuracy(labels, predictions):
    return sum(a == b for a, b in zip(labels, predictions)) / len(labels)


def spearman(labels, predictions):
    from scipy.stats import spearmanr
    return spearmanr(labels, predictions).statistic if len(set(predictions)) > 1 else 0


def micro_f1(labels, predictions):
    right = sum(len(set(a) & set(b)) for a, b in zip(labels, predictions))
    return 2 * right / sum(map(len, labels + predictions))


def entity_f1(labels, predictions):
    from seqeval.metrics import f1_score
    return f1_score(labels, predictions, zero_division=0)


def bleu(references, predictions):
    from sacrebleu import corpus_bleu
    return corpus_bleu(predictions, list(itertools.zip_longest(*references)), lowercase=True, force=True).score / 100


METRICS = {
    "classification": ("accuracy", accuracy),
    "regression": ("Spearman", spearman),
    "multi_label": ("micro F1", micro_f1),
    "token_cls": ("entity F1", entity_f1),
    "seq2seq": ("BLEU", bleu),
}


def lines(path, separator, encoding="utf-8-sig"):
    with open(path, encoding=encoding) as f:
        return [line.rstrip("\n").split(separator) for line in f]


def table(path):
    with open(path, encoding="utf-8", newline="") as f:
        return list(csv.reader(f))


def labeled(rows):
    return [{"text": text, "label": label} for text, label in rows]


def short_preferences(data):
    records = read_records(data / "objectives/polite-pairs-train.jsonl")
    return [r for r in records if len(r["prompt"]) + max(len(r["chosen"]), len(r["rejected"])) <= 170]


def sms(data):
    return labeled((text, label) for label, text in lines(data / "sms/SMSSpamCollection", "\t")), None


def agnews(data):
    return [labeled(row for row in lines(data / "agnews" / name, "\t") if len(row) == 2 and all(row)) for name in ("train.tsv", "test.tsv")]


def sst2(data):
    names = {"0": "negative", "1": "positive"}
    return [labeled((text, names[n]) for text, n in lines(data / "sst2" / name, "\t")[1:]) for name in ("train.tsv", "dev.tsv")]


def trec(data):
    """The six coarse classes."""
    rows = lines(data / "tasks/train_5500.label", " ", "latin-1")
    return labeled((" ".join(words), label.split(":")[0]) for label, *words in rows), None


def phrasebank(data):
    return labeled(("@".join(text), label) for *text, label in lines(data / "tasks/Sentences_AllAgree.txt", "@", "latin-1")), None


def banking77(data):
    return [labeled(table(data / "tasks/banking77" / name)[1:]) for name in ("train.csv", "test.csv")]


def mrpc(data):
    names = {"0": "different", "1": "paraphrase"}
    return [{"text": a, "text2": b, "label": names[n]} for n, _, _, a, b in lines(data / "tasks/msr_paraphrase_train.txt", "\t")], None


def stsb(data):
    files = (table(data / "tasks/stsb" / name) for name in ("stsb-en-train.csv", "stsb-en-dev.csv"))
    return [[{"text": a, "text2": b, "label": float(score)} for a, b, score in rows] for rows in files]


def goemotions(data):
    names = (data / "tasks/goemotions/labels.txt").read_text().split()
    files = (lines(data / "tasks/goemotions" / name, "\t") for name in ("train.tsv", "dev.tsv"))
    return [labeled((text, [names[int(n)] for n in ids.split(",")]) for text, ids, _ in rows) for rows in files]


def wnut17(data):
    def sentences(name):
        groups = itertools.groupby(lines(data / "tasks/wnut17" / name, "\t"), key=lambda row: len(row) == 2 and all(row))
        return labeled(map(list, zip(*rows)) for is_sentence, rows in groups if is_sentence)
    return sentences("wnut17train.conll"), sentences("emerging.dev.conll")


def e2e(data):
    """A test record has all references of its source."""
    references = {}
    for source, target in lines(data / "e2e/test.txt", "||"):
        references.setdefault(source, []).append(target.strip())
    return labeled((source, target.strip()) for source, target in lines(data / "e2e/valid.txt", "||")), labeled(references.items())


TASKS = {
    "sms": Task(sms, "classification", 400),
    "sst2": Task(sst2, "classification", 600, held_out=True),
    "phrasebank": Task(phrasebank, "classification", 500),
    "banking77": Task(banking77, "classification", 1000, held_out=True),
    "stsb": Task(stsb, "regression", 500),
    "goemotions": Task(goemotions, "multi_label", 1000),
    "trec": Task(trec, "classification", 500, DISTILBERT, held_out=True),
    "agnews": Task(agnews, "classification", 300, held_out=True),
    "mrpc": Task(mrpc, "classification", 500),
    "wnut17": Task(wnut17, "token_cls", 600, DISTILBERT, held_out=True),
    "e2e": Task(e2e, "seq2seq", 400, T5, test_size=200, held_out=True),
    "phrasebank-noise": Task(phrasebank, "classification", 400, noise=0.2),
    "banking77-8-shot": Task(banking77, "classification", 240, shots=8),
    "agnews-16-shot": Task(agnews, "classification", 64, shots=16, held_out=True),
    "trec-modernbert": Task(trec, "classification", 500, "answerdotai/ModernBERT-base", by_default=False),
    "trec-mpnet": Task(trec, "classification", 500, "sentence-transformers/all-mpnet-base-v2", by_default=False),
}
