# Trains the small GPT in demo/base from random weights on the source code of Go's standard
# library, in an hour on two cores. demo/base/README.md has the commands.
base_model: demo/base # only its config.json and tokenizer.json are read
reinit_weights: true # start from random weights
datasets:
  - path: out/go-source.jsonl
    type: text
val_set_size: 0.02
remove_overlap: false # as when demo/base was trained
method: full # all weights are trained
sequence_len: 256 # tokens in an example
sample_packing: true
packing_strategy: wrapped # the files are joined, and cut into rows of sequence_len
lanes: 4 # the batch size is lanes x micro_batch_size, on any number of nodes
micro_batch_size: 4
max_steps: 1000
learning_rate: 1.5e-3 # for a small model from scratch; fine-tuning needs a far lower one
lr_scheduler: cosine
warmup_steps: 100
weight_decay: 0.1
adam_beta2: 0.95
max_grad_norm: 1.0
compression: q16 # gradients are sent in 16 bits
seed: 42
eval_examples: 400 # validation examples on which the loss is computed
save_minutes: 10 # a checkpoint every ten minutes, in addition to save_steps
save_dtype: float16 # halves the size of the model in the repository
output_dir: out/base
