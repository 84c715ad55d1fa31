"""Writes the small-* tokenizers, and the ids that transformers and sentencepiece give for hard texts.

They have the settings of GPT-2 and Llama 2, but small vocabularies, trained on this repository's docs.
Needs transformers==4.57.6, sentencepiece and protobuf. Run it in this folder."""
import io, json, pathlib

import sentencepiece, tokenizers, transformers
from sentencepiece import sentencepiece_model_pb2

HARD = [json.loads(line)["text"] for line in open("qwen2/goldens.jsonl", encoding="utf-8")][:149]
CORPUS = [line for page in sorted(pathlib.Path("../../../docs").rglob("*.md")) for line in page.read_text(encoding="utf-8").splitlines()]


def write_lines(path, rows):
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))


def save(name, tokenizer, texts):
    folder = pathlib.Path(name)
    tokenizer.save_pretrained(folder, legacy_format=False)
    tokenizer.backend_tokenizer.save(str(folder / "tokenizer.json"), pretty=False)
    t = tokenizers.Tokenizer.from_file(str(folder / "tokenizer.json"))
    rows = []
    for text in texts:
        plain, special = t.encode(text, add_special_tokens=False), t.encode(text).ids
        rows.append(dict(text=text, ids=plain.ids, ids_special=special, tokens=plain.tokens,
                         decoded=t.decode(special, skip_special_tokens=False), decoded_skip=t.decode(special)))
    write_lines(folder / "goldens.jsonl", rows)


def gpt2():
    t = tokenizers.ByteLevelBPETokenizer()
    t.train_from_iterator(CORPUS + HARD, vocab_size=1000, show_progress=False)
    t.add_special_tokens([tokenizers.AddedToken("<|endoftext|>", normalized=True, special=True)])
    texts = ["<|endoftext|>", "Hello<|endoftext|>world", " <|endoftext|> x", "<|endoftext|><|endoftext|>", "<|endoftext|", "<|ENDOFTEXT|>"]
    save("small-gpt2", transformers.GPT2TokenizerFast(tokenizer_object=t._tokenizer), HARD + texts)
    path = pathlib.Path("small-gpt2/tokenizer.json")
    file = json.loads(path.read_text(encoding="utf-8"))
    # GPT-2's file has an older format.
    file["model"].update(merges=[" ".join(pair) for pair in file["model"]["merges"]], continuing_subword_prefix="", end_of_word_suffix="")
    for key in "type", "byte_fallback", "ignore_merges":
        del file["model"][key]
    for step in "pre_tokenizer", "post_processor", "decoder":
        del file[step]["use_regex"]
    path.write_text(json.dumps(file, ensure_ascii=False), encoding="utf-8")


def llama2():
    trained = io.BytesIO()
    sentencepiece.SentencePieceTrainer.train(
        sentence_iterator=iter(CORPUS), model_writer=trained, model_type="bpe", vocab_size=1000, byte_fallback=True, split_digits=True,
        allow_whitespace_only_pieces=True, remove_extra_whitespaces=False, normalization_rule_name="identity", minloglevel=2)
    model = sentencepiece_model_pb2.ModelProto.FromString(trained.getvalue())
    for piece in model.pieces:
        if set(piece.piece) == {"▁"}:
            piece.score = -1e9  # as in Llama 2, so that many merges have equal scores
    path = pathlib.Path("small-llama2/tokenizer.model")
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(model.SerializeToString())
    texts = ["<s>", "a</s>b", "<s> a </s>", " <unk> x", "<0x0A>", "<s>[INST] <<SYS>>\nx\n<</SYS>>\n\ny [/INST]", "▁", "a▁b", "▁▁a"]
    for name, legacy in ("small-llama2-nonlegacy", False), ("small-llama2", True):
        fast = transformers.LlamaTokenizerFast(vocab_file=str(path), legacy=legacy, add_prefix_space=True)
        save(name, fast, HARD + texts)
    own = sentencepiece.SentencePieceProcessor(model_file=str(path))
    write_lines(path.parent / "sentencepiece.jsonl", (
        dict(text=x, ids=own.encode(x), equal=own.encode(x) == fast.encode(x, add_special_tokens=False)) for x in HARD))


gpt2()
llama2()
