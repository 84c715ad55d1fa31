"""Writes the other files of this directory. Run it with the Python of `test/python/install datasets`."""

import base64
import json
import shutil
import tempfile
import uuid
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path

import datasets
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

HERE = Path(__file__).parent


def write_arrow(name, table, new=pa.ipc.new_stream, rows=None, **options):
    with new(HERE / name, table.schema, options=pa.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(table, max_chunksize=rows)


def write_types():
    """Writes a row with a value of each type, a row of nulls, and the first row again."""
    columns = {
        "bool": (True, pa.bool_()),
        "int8": (-3, pa.int8()),
        "int16": (-300, pa.int16()),
        "int32": (0, pa.int32()),
        "int64": (-(2**60), pa.int64()),
        "uint8": (255, pa.uint8()),
        "uint16": (2**16 - 1, pa.uint16()),
        "uint32": (2**32 - 1, pa.uint32()),
        "uint64": (2**64 - 1, pa.uint64()),
        "half": (np.float16(0.5), pa.float16()),
        "single": (0.1, pa.float32()),
        "double": (1e300, pa.float64()),
        "decimal32": (Decimal("-0.002"), pa.decimal32(5, 3)),
        "decimal64": (Decimal(7), pa.decimal64(12, 0)),
        "decimal128": (Decimal("-123.45"), pa.decimal128(20, 2)),
        "decimal256": (Decimal("1.50"), pa.decimal256(50, 2)),
        "date32": (date(2024, 1, 2), pa.date32()),
        "date64": (date(1969, 12, 31), pa.date64()),
        "time32": (time(1, 2, 3), pa.time32("s")),
        "time64": (time(1, 2, 3, 4), pa.time64("us")),
        "timestamp": (datetime(1969, 12, 31, 23, 59, 58, 500000), pa.timestamp("ms", "Europe/Oslo")),
        "duration": (timedelta(minutes=1), pa.duration("s")),
        "string": ("é 🙂", pa.string()),
        "large_string": ("", pa.large_string()),
        "string_view": ("more than twelve bytes", pa.string_view()),
        "binary": (b"\xff\xd8", pa.binary()),
        "large_binary": (b"text", pa.large_binary()),
        "fixed_binary": (b"ab", pa.binary(2)),
        "uuid": (uuid.UUID(int=1).bytes, pa.uuid()),
        "dictionary": ("word", pa.dictionary(pa.int8(), pa.string())),
        "null": (None, pa.null()),
        "list": ([[1, None], [], None], pa.list_(pa.list_(pa.int32()))),
        "large_list": (["a"], pa.large_list(pa.string())),
        "fixed_list": ([1, 2], pa.list_(pa.int8(), 2)),
        "struct": ({"z": 1, "a": None}, pa.struct([("z", pa.int8()), ("a", pa.string())])),
        "map": ([("k", "v"), ("none", None)], pa.map_(pa.string(), pa.string())),
    }
    table = pa.table({name: pa.array([value, None, value], kind) for name, (value, kind) in columns.items()})

    pq.write_table(table, HERE / "types.parquet", write_statistics=False)
    write_arrow("types.arrow", table, rows=2)
    write_arrow("types-zstd.arrow", table, compression="zstd")
    write_arrow("types-lz4.feather", table, pa.ipc.new_file, rows=2, compression="lz4")


def write_json():
    """Writes JSON values at several depths, with each way to declare them."""

    def schema(text):
        inner = pa.struct([("arguments", text), ("id", pa.string())])
        return pa.schema([("top", text), ("list", pa.list_(text)), ("calls", pa.large_list(inner)), ("plain", pa.string())])

    rows = [
        {"top": '"[1]"', "list": ['{"z":null,"a":[1.50]}', None], "calls": [{"arguments": '{"owner":null}'}], "plain": "{}"},
        {"top": '{"a":', "list": [], "calls": [], "plain": ""},
        {"top": "null", "list": None, "calls": [{"arguments": "null", "id": "1"}], "plain": "1"},
    ]
    texts = pa.Table.from_pylist(rows, schema(pa.string()))
    typed = texts.cast(schema(pa.json_()))
    described = datasets.Features.from_arrow_schema(typed.schema).arrow_schema.metadata

    pq.write_table(typed, HERE / "json-type.parquet", store_schema=False)
    pq.write_table(typed.replace_schema_metadata(described), HERE / "json-all.parquet")
    write_arrow("json-type.arrow", typed)
    write_arrow("json-features.arrow", texts.replace_schema_metadata(described))

    only_schema = {"ARROW:schema": base64.b64encode(typed.schema.serialize())}
    for name, metadata in {"json-features.parquet": described, "json-schema.parquet": only_schema}.items():
        with pq.ParquetWriter(HERE / name, texts.schema, store_schema=False) as writer:
            writer.write_table(texts)
            writer.add_key_value_metadata(metadata)


def write_chats():
    """Writes the same chats as JSON Lines, as Parquet and with save_to_disk."""

    def chat(i):
        call = {"type": "function", "function": {"name": "rain", "arguments": {"city": "Tromsø/Nord", "day": None}}}
        messages = [{"role": "user", "content": f"Question {i}"}, {"role": "assistant", "tool_calls": [call]}]
        tools = [{"name": name, "parameters": {"properties": {key: {"type": "string"}}}} for name, key in [("rain", "city"), ("pay", "to")]]
        return {"messages": messages, "tools": tools}

    (HERE / "chats.jsonl").write_text("".join(json.dumps(chat(i)) + "\n" for i in range(4)))
    with tempfile.TemporaryDirectory() as cache:
        chats = datasets.Dataset.from_json(str(HERE / "chats.jsonl"), cache_dir=cache)
        chats.to_parquet(HERE / "chats.parquet")

        label = datasets.ClassLabel(names=["no", "yes"])
        features = datasets.Features({"label": label, "tags": datasets.List(label)})
        labels = datasets.Dataset.from_dict({"label": [1, -1], "tags": [[0, 1], []]}, features)

        shutil.rmtree(HERE / "saved", ignore_errors=True)
        datasets.DatasetDict({"train": chats, "labels": labels}).save_to_disk(HERE / "saved", num_shards={"train": 2, "labels": 1})


def write_extremes():
    """Writes small files that expand to much."""
    many = 10**8
    zeros = pa.table({"list": pa.ListArray.from_arrays([0, many], pa.array(np.zeros(many, np.int8)))})
    pq.write_table(zeros, HERE / "long-list.parquet", compression="zstd")
    write_arrow("long-list.arrow", zeros, compression="zstd")

    texts = pa.table({"text": ["a" * 2**16] * 1000})
    plain = {"use_dictionary": False, "write_statistics": False, "data_page_size": 2**30}
    pq.write_table(texts, HERE / "large-page.parquet", compression="zstd", **plain)
    write_arrow("large-batch.arrow", texts, compression="zstd")
    for codec, version in [("zstd", "2.0"), ("snappy", "1.0"), ("gzip", "1.0"), ("brotli", "2.0"), ("lz4", "1.0")]:
        options = {"compression": codec, "data_page_version": version, "column_encoding": "DELTA_BYTE_ARRAY"}
        pq.write_table(texts, HERE / f"prefixes-{codec}.parquet", **options, **plain)

    def padded(values, fill):
        return [values + [fill] * (4096 - len(values))] * 1000

    rows = {"input_ids": padded([5, 6], 2047), "attention_mask": padded([1, 1], 0), "labels": padded([5, 6], -100)}
    pq.write_table(pa.table(rows), HERE / "padded.parquet")


def write_checksums():
    table = pa.table({"text": [f"GOOD {i}" for i in range(3)]})
    pq.write_table(table, HERE / "checksums.parquet", compression="none", write_page_checksum=True, write_statistics=False)


if __name__ == "__main__":
    datasets.disable_progress_bars()
    write_types()
    write_json()
    write_chats()
    write_extremes()
    write_checksums()
