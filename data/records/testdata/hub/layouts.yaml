# Repositories of datasets: their files, and the header of their card. selected.py records what Python's datasets selects in each.
# "ours" has the splits of the default configuration where datasets refuses the repository, or reads documentation as data.
- {about: no splits, files: [b.jsonl, a.jsonl, sub/c.jsonl, LICENSE, convert.py]}
- {about: shards, files: [data/train-00001-of-00002.jsonl, data/train-00000-of-00002.jsonl, data/test-00000-of-00001.jsonl]}
- {about: shards with underscores, files: [data/train_sft-00000-of-00001.jsonl, data/test_sft-00000-of-00001.jsonl, data/train-00000-of-00001.jsonl]}
- {about: shards with a hash, files: [data/train-00000-of-00001-a09b74b3ef9c3b56.parquet, data/train.v2-00000-of-00001.parquet]}
- {about: shards come first, files: [data/train-00000-of-00001.parquet, train/raw.parquet, test.parquet, data/train-extra.parquet]}
- {about: a shard with a dash, files: [data/en-train-00000-of-00001.parquet]}
- {about: shards elsewhere, files: [en/train_sft-00000-of-00001.parquet, en/test_sft-00000-of-00001.parquet]}
- {about: short shard numbers, files: [data/train-0-of-2.csv, data/train-1-of-2.csv, data/other-0-of-1.csv]}
- {about: file names, files: [train.csv, test.csv, validation.csv, other.csv]}
- {about: keywords in files, files: [training.csv, dev.csv, val.csv, valid.csv, eval.csv, testing.csv, evaluation.csv]}
- {about: separators, files: [my_train.csv, my-train-2.csv, train1.csv, 2train.csv, my train.csv, a.train.csv, my_test_file.csv]}
- {about: parts of words, files: [pretrain.csv, trainer.csv, contest.csv, latest.csv]}
- {about: a part of a word beside a word, files: [pretrain.csv, train.csv, constraints.csv]}
- {about: capitals, files: [Train.csv, Test.csv]}
- {about: a file of two splits, files: [train_test.csv, train.csv]}
- {about: a file that two patterns match, files: [train_training.csv, a_train.csv]}
- {about: only a test split, files: [test.jsonl, data.jsonl]}
- {about: languages without a card, files: [en/train.jsonl, de/train.jsonl, de-en/train.jsonl, de/validation.jsonl]}
- {about: directories, files: [train/b.csv, train/a/x.csv, train/a.csv, test/a.csv, dev/a.csv, other/a.csv]}
- {about: directories come before files, files: [train/test.csv, train.csv, validation.csv]}
- {about: keywords in directories, files: [data/my_train/a.csv, data/train_2/a.csv, data/a-train-b/a.csv, training/a.csv, pretrain/a.csv]}
- {about: nested split directories, files: [train/test/a.csv, train/b.csv]}
- {about: hidden files, files: [a.csv, .b.csv, .cache/c.csv, .ipynb_checkpoints/train.csv, .gitattributes]}
- {about: special directories, files: [a.csv, __b.csv, __MACOSX/c.csv, __pycache__/train.csv]}
- {about: metadata, files: [a.json, config.json, dataset_info.json, dataset_infos.json, sub/dataset_dict.json, dummy_data.zip]}
- {about: the commonest format, files: [a.csv, b.csv, c.jsonl]}
- {about: Parquet wins a tie, files: [train.csv, train.jsonl, train.parquet, train.arrow]}
- {about: Arrow wins a tie, files: [train.jsonl, train.arrow]}
- {about: JSON wins a tie, files: [a.csv, b.json, requirements.txt]}
- {about: text wins a tie, files: [a.tsv, b.txt, c.png]}
- {about: JSON and JSON Lines, files: [a.json, b.jsonl, c.ndjson, d.csv]}
- {about: JSON is counted by extension, files: [a.json, b.jsonl, c.csv, d.csv]}
- {about: CSV and TSV, files: [a.csv, b.tsv]}
- {about: compressed files, files: [a.jsonl.gz, b.jsonl.zst, c.jsonl.xz, d.csv, e.gz]}
- {about: an archive beside files, files: [a.csv, b.csv, c.zip]}
- {about: a picture, files: [data.csv, logo.png]}
- {about: pictures, files: [labels.csv, a.png, b.png]}
- {about: a table of metadata, files: [metadata.jsonl, data.csv]}
- {about: only a table of metadata, files: [metadata.csv]}
- {about: an extension in capitals, files: [a.csv, b.CSV]}
- {about: Excel beside CSV, files: [a.csv, a.xlsx, b.xlsx]}
- {about: saved to disk, files: [dataset_dict.json, train/data-00000-of-00001.arrow, train/dataset_info.json, train/state.json]}
- {about: no data, files: [notes.rst]}
- {about: only Excel, files: [train.xlsx], ours: {train: [train.xlsx]}}
- {about: splits in two formats, files: [train.csv, test.jsonl], ours: {train: [train.csv], test: [test.jsonl]}}
- {about: a program with a keyword, files: [train.csv, eval.py], ours: {train: [train.csv]}}
- {about: much documentation, files: [data.csv, LICENSE.md, NOTES.md], ours: {train: [data.csv]}}

- about: a card without configs
  files: [train.csv, test.csv]
  card: "license: mit"
- about: one path
  files: [a.csv, train.csv, test.csv]
  card: "configs: [{config_name: only, data_files: a.csv}]"
- about: a list of paths
  files: [a.csv, b.csv, x/1.csv, x/2.csv]
  card: "configs: [{config_name: default, data_files: [b.csv, x/*, a.csv, missing/*]}]"
- about: splits with paths
  files: [a.csv, b.csv, c.csv, train.csv]
  card: "configs: [{config_name: default, data_files: [{split: train_sft, path: [c.csv, a.csv]}, {split: held, path: b.csv}]}]"
- about: no default
  files: [en/train-0.jsonl, de-en/train-0.jsonl]
  card: "configs: [{config_name: en, data_files: en/*}, {config_name: de-en, data_files: de-en/*}]"
- about: a marked default
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv}, {config_name: b, data_files: b.csv, default: true}]"
- about: a default in YAML 1.1
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv}, {config_name: b, data_files: b.csv, default: yes}]"
- about: a default by name
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv}, {config_name: default, data_files: b.csv}]"
- about: two defaults
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv, default: true}, {config_name: default, data_files: b.csv}]"
- about: a repeated name
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv}, {config_name: a, data_files: b.csv}]"
- about: directories of configurations
  files: [en/train.csv, en/test.csv, de-en/train.csv, fr/all.csv, es/data/rest-00000-of-00001.csv]
  card: "configs: [{config_name: en, data_dir: en}, {config_name: de-en, data_dir: de-en}, {config_name: fr, data_dir: fr/}, {config_name: es, data_dir: es}]"
- about: a directory with a keyword
  files: [test/a.csv, test/b.csv]
  card: "configs: [{config_name: default, data_dir: test}]"
- about: paths in a directory
  files: [a.csv, en/a.csv, en/b.csv]
  card: "configs: [{config_name: en, data_dir: en, data_files: a.csv}]"
- about: a configuration without files
  files: [train.csv, test.csv]
  card: "configs: [{config_name: main}]"
- about: two stars
  files: [x/a.csv, x/y/b.csv, x/y/z/b.csv, x/y/z/c.csv, xx/b.csv]
  card: "configs: [{config_name: all, data_files: x/**}, {config_name: b, data_files: x/**/b.csv}, {config_name: deep, data_files: '**/z/*'}, {config_name: flat, data_files: x/*}]"
- about: two stars in a name
  files: [x/a.csv]
  card: "configs: [{config_name: default, data_files: x/**.csv}]"
- about: classes
  files: [a1.csv, a2.csv, a3.csv, ab.csv, a+b.csv, (a).csv]
  card: "configs: [{config_name: in, data_files: 'a[1-2].csv'}, {config_name: out, data_files: 'a[!1-2].csv'}, {config_name: one, data_files: 'a?.csv'}, {config_name: plain, data_files: [a+b.csv, (a).csv]}]"
- about: hidden files on request
  files: [.data/a.json, .data/.b.json, __x/c.json, config.json, d.json]
  card: "configs: [{config_name: default, data_files: [.data/*, __x/*, config.json, '*']}]"
- about: a dot in a path
  files: [x/a.csv]
  card: "configs: [{config_name: default, data_files: ./x/*.csv}]"
- about: patterns that overlap
  files: [a.csv, b.csv]
  card: "configs: [{config_name: default, data_files: ['*.csv', a.csv]}]"
- about: other files in a directory
  files: [x/a.jsonl, x/convert.py, x/README.md, x/b.zip]
  card: "configs: [{config_name: default, data_files: x/*}]"
- about: a missing file
  files: [a.csv]
  card: "configs: [{config_name: default, data_files: [a.csv, b.csv]}]"
- about: a repeated split
  files: [a.csv, b.csv]
  card: "configs: [{config_name: default, data_files: [{split: train, path: a.csv}, {split: train, path: b.csv}]}]"
- about: splits as a mapping
  files: [a.csv]
  card: "configs: [{config_name: default, data_files: {train: a.csv}}]"
- about: no name
  files: [a.csv]
  card: "configs: [{data_files: a.csv}]"
- about: a header that is not YAML
  files: [a.csv]
  card: "configs: [{config_name: default"
- about: aliases and Windows line ends
  files: [a.csv, b.csv]
  card: "configs:\r\n- config_name: a\r\n  data_files: &files\r\n  - {split: train, path: a.csv}\r\n- config_name: b\r\n  data_files: *files\r"
- about: a file of metadata
  files: [a.csv, b.csv]
  card: "configs: [{config_name: a, data_files: a.csv, default: true}]"
  metadata: "configs: [{config_name: b, data_files: b.csv}, {config_name: c, data_files: a.csv}]"
