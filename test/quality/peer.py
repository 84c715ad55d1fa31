"""What Carillon is compared with: Trainer with PEFT's LoRA, SetFit, the frozen base model, TF-IDF, and a constant prediction.
Each function takes a task and its training and test records, and returns a prediction for each test record."""
import collections
import statistics
import tempfile

import numpy as np

LEARNING_RATES = (3e-4, 1e-3, 3e-3)
EPOCHS, BATCH_SIZE = 8, 16


def constant(task, train, test):
    labels = [r["label"] for r in train]
    match task.kind:
        case "token_cls":
            return [["O"] * len(r["text"]) for r in test]
        case "multi_label":
            return [[statistics.mode(name for names in labels for name in names)]] * len(test)
    return [statistics.mode(labels)] * len(test)


def tfidf(task, train, test):
    """Returns None for generation. The similarity of a pair is the cosine of its vectors."""
    from scipy.sparse import hstack
    from sklearn.feature_extraction.text import TfidfVectorizer
    from sklearn.linear_model import LogisticRegression
    from sklearn.multiclass import OneVsRestClassifier
    from sklearn.preprocessing import MultiLabelBinarizer

    model, labels = LogisticRegression(C=30, max_iter=1000), [r["label"] for r in train]
    if task.kind == "seq2seq":
        return None
    if task.kind == "token_cls":
        vectorizer = TfidfVectorizer(analyzer="char_wb", ngram_range=(1, 4), lowercase=False)
        model.fit(vectorizer.fit_transform(word for r in train for word in r["text"]), [tag for tags in labels for tag in tags])
        return [model.predict(vectorizer.transform(r["text"])).tolist() for r in test]
    columns = [key for key in train[0] if key != "label"]
    vectorizer = TfidfVectorizer(sublinear_tf=True).fit(r[key] for r in train for key in columns)

    def features(records):
        a, *pair = (vectorizer.transform(r[key] for r in records) for key in columns)
        return hstack([a.multiply(pair[0]).sum(axis=1), abs(a - pair[0])]).tocsr() if pair else a

    if task.kind == "regression":
        return features(test)[:, 0].toarray().ravel().tolist()
    if task.kind == "multi_label":
        binarizer = MultiLabelBinarizer()
        model = OneVsRestClassifier(model).fit(features(train), binarizer.fit_transform(labels))
        return [binarizer.classes_[p > 0.15].tolist() for p in model.predict_proba(features(test))]
    return model.fit(features(train), labels).predict(features(test)).tolist()


def without_validation(train):
    """Leaves out as many records as Carillon does for validation."""
    return train[:round(len(train) * (0.8 if len(train) < 1000 else 0.9))]


def frozen(task, train, test):
    """Logistic regression on the base model's embeddings, or for scored pairs their cosine. Returns None for other tasks."""
    if task.kind in ("seq2seq", "token_cls"):
        return None
    from sklearn.linear_model import LogisticRegression
    from sklearn.model_selection import GridSearchCV
    from sklearn.multiclass import OneVsRestClassifier
    from sklearn.preprocessing import MultiLabelBinarizer

    def features(records):
        u, *pair = (embed(task.base, [r[key] for r in records]) for key in train[0] if key != "label")
        return np.hstack([20 * (u * pair[0]).sum(1, keepdims=True), abs(u - pair[0])]) if pair else u

    train = without_validation(train)
    labels = [r["label"] for r in train]
    if task.kind == "regression":
        return features(test)[:, 0].tolist()
    if task.kind == "multi_label":
        binarizer = MultiLabelBinarizer()
        model = OneVsRestClassifier(LogisticRegression(C=10, max_iter=1000)).fit(features(train), binarizer.fit_transform(labels))
        return [binarizer.classes_[p > 0.15].tolist() for p in model.predict_proba(features(test))]
    model = GridSearchCV(LogisticRegression(max_iter=1000), {"C": [100, 10, 1, 0.1]}, cv=3)
    return model.fit(features(train), labels).predict(features(test)).tolist()


EMBEDDINGS = collections.defaultdict(dict)  # by model and text, because the samples of a task share most test records


def embed(base, texts):
    from sentence_transformers import SentenceTransformer

    known = EMBEDDINGS[base]
    if new := sorted(set(texts) - set(known)):
        known.update(zip(new, SentenceTransformer(base, device="cpu").encode(new, normalize_embeddings=True)))
    return np.array([known[text] for text in texts])


def setfit(task, train, test):
    """SetFit with the 20 iterations of its paper (Tunstall et al., 2022). Returns None unless the task has few shots."""
    if not task.shots:
        return None
    import datasets
    import setfit

    model = setfit.SetFitModel.from_pretrained(task.base)
    with tempfile.TemporaryDirectory() as out:
        args = setfit.TrainingArguments(out, num_iterations=20, save_strategy="no", report_to="none", show_progress_bar=False)
        setfit.Trainer(model, args, train_dataset=datasets.Dataset.from_list(without_validation(train))).train()
    return list(model.predict([r["text"] for r in test]))


def trainer(task, train, test, learning_rate):
    import peft
    import transformers

    train = without_validation(train)
    transformers.set_seed(42)
    head = HEADS[task.kind](transformers, task.base, train)
    config = peft.LoraConfig(task_type=head.task_type, r=8, lora_alpha=16, target_modules="all-linear",
                             exclude_modules=["classifier", "pre_classifier"])  # PEFT trains the head in full
    with tempfile.TemporaryDirectory() as out:
        args = transformers.TrainingArguments(
            out, learning_rate=learning_rate, num_train_epochs=EPOCHS, warmup_steps=EPOCHS * len(train) // BATCH_SIZE // 10,
            per_device_train_batch_size=BATCH_SIZE, save_strategy="no", logging_strategy="no", report_to=[], disable_tqdm=True, use_cpu=True)
        model = peft.get_peft_model(head.model, config)
        transformers.Trainer(model, args, train_dataset=[head.encode(r) for r in train], data_collator=head.collator).train()
    model.eval().requires_grad_(False)
    return head.predict(test)


class Classifier:
    task_type = "SEQ_CLS"

    def __init__(self, transformers, base, train):
        self.tokenizer, self.train = transformers.AutoTokenizer.from_pretrained(base), train
        self.counts = collections.Counter(name for r in train for name in self.names_of(r["label"]))
        self.names = sorted(self.counts)
        self.model, self.collator = self.load(transformers, base)

    def load(self, transformers, base, **config):
        model = transformers.AutoModelForSequenceClassification.from_pretrained(base, num_labels=len(self.names), **config)
        return model, transformers.DataCollatorWithPadding(self.tokenizer)

    def names_of(self, label):
        return [label]

    def tokenize(self, record):
        return self.tokenizer(record["text"], record.get("text2"), truncation=True, max_length=512)

    def encode(self, record):
        return {**self.tokenize(record), "labels": self.names.index(record["label"])}

    def outputs(self, records, run):
        """Returns run's output for each record. A batch has records of similar length."""
        inputs = sorted(enumerate(map(self.tokenize, records)), key=lambda row: len(row[1]["input_ids"]))
        outputs = {}
        for start in range(0, len(inputs), 32):
            indexes, batch = zip(*inputs[start:start + 32])
            outputs.update(zip(indexes, run(**self.tokenizer.pad(list(map(dict, batch)), return_tensors="pt"))))
        return [outputs[i] for i in range(len(records))]

    def logits(self, records):
        return self.outputs(records, lambda **batch: self.model(**batch).logits)

    def predict(self, test):
        return [self.names[logits.argmax()] for logits in self.logits(test)]


class Regressor(Classifier):
    """Trains on standardized targets."""

    def __init__(self, transformers, base, train):
        super().__init__(transformers, base, train)
        self.targets = statistics.NormalDist.from_samples(r["label"] for r in train)

    def names_of(self, label):
        return ["score"]

    def encode(self, record):
        return {**self.tokenize(record), "labels": self.targets.zscore(record["label"])}

    def predict(self, test):
        return [logits.item() for logits in self.logits(test)]


class MultiLabel(Classifier):
    """Starts at the labels' frequencies, and chooses its threshold on the training set, as Carillon does."""

    def load(self, transformers, base):
        model, collator = super().load(transformers, base, problem_type="multi_label_classification")
        for i, name in enumerate(self.names):
            model.classifier.bias.data[i] = np.log((self.counts[name] + 1) / (len(self.train) - self.counts[name] + 1))
        return model, collator

    def names_of(self, label):
        return label

    def encode(self, record):
        return {**self.tokenize(record), "labels": [float(name in record["label"]) for name in self.names]}

    def predict(self, test):
        known, new = (np.array([logits.sigmoid().tolist() for logits in self.logits(records)]) for records in (self.train, test))
        labels = np.array([self.encode(r)["labels"] for r in self.train])

        def f1(threshold):
            return 2 * ((known > threshold) * labels).sum() / ((known > threshold).sum() + labels.sum())

        best = max(range(1, 100), key=lambda k: (f1(k / 100), -abs(k - 50))) / 100
        threshold = best if f1(best) - f1(0.5) > known.size ** -0.5 else 0.5
        return [[name for name, p in zip(self.names, row) if p > threshold] for row in new]


class Tagger(Classifier):
    """Labels the first token of each word."""
    task_type = "TOKEN_CLS"

    def load(self, transformers, base):
        model = transformers.AutoModelForTokenClassification.from_pretrained(base, num_labels=len(self.names))
        return model, transformers.DataCollatorForTokenClassification(self.tokenizer)

    def names_of(self, label):
        return label

    def tokenize(self, record):
        return self.tokenizer(record["text"], is_split_into_words=True, truncation=True, max_length=512)

    def first_tokens(self, record):
        """Maps each word that has tokens to the position of its first."""
        return {word: i for i, word in reversed(list(enumerate(self.tokenize(record).word_ids()))) if word is not None}

    def encode(self, record):
        inputs = self.tokenize(record)
        labels = [-100] * len(inputs["input_ids"])
        for word, i in self.first_tokens(record).items():
            labels[i] = self.names.index(record["label"][word])
        return {**inputs, "labels": labels}

    def predict(self, test):
        predictions = []
        for record, logits in zip(test, self.logits(test)):
            first = self.first_tokens(record)
            predictions.append([self.names[logits[first[word]].argmax()] if word in first else "O" for word in range(len(record["text"]))])
        return predictions


class Generator(Classifier):
    """Decodes greedily."""
    task_type = "SEQ_2_SEQ_LM"

    def load(self, transformers, base):
        return transformers.AutoModelForSeq2SeqLM.from_pretrained(base), transformers.DataCollatorForSeq2Seq(self.tokenizer)

    def encode(self, record):
        return dict(self.tokenizer(record["text"], text_target=record["label"]))

    def predict(self, test):
        outputs = self.outputs(test, lambda **batch: self.model.generate(**batch, max_new_tokens=96))
        return self.tokenizer.batch_decode(outputs, skip_special_tokens=True)


HEADS = {"classification": Classifier, "regression": Regressor, "multi_label": MultiLabel, "token_cls": Tagger, "seq2seq": Generator}
