"""Sets up the trainers of sentence-transformers and TRL with Carillon's random numbers: its order of examples, its initial values
for LoRA, and its draws for sampling. Each function takes the recipe and the records that Carillon gets, and a directory."""
import math
import re

import torch
from datasets import Dataset
from huggingface_hub import hf_hub_download
from peft import LoraConfig
from transformers import AutoModelForCausalLM, PreTrainedTokenizerFast, TrainerCallback

from rng import FOR_COMPLETIONS, initialize, key, order, uniform


def shuffled(records, recipe):
    return Dataset.from_list([records[i] for i in order(recipe["seed"], len(records))])


def chatml(records):
    return [dict(r, prompt=f"<|im_start|>user\n{r['prompt']}<|im_end|>\n<|im_start|>assistant\n") for r in records]


def arguments(recipe, rows_per_record=1):
    return dict(max_steps=recipe["max_steps"], per_device_train_batch_size=recipe["batch_size"] * rows_per_record,
                learning_rate=recipe["learning_rate"], lr_scheduler_type=recipe["lr_scheduler"],
                warmup_steps=math.ceil(recipe["warmup_ratio"] * recipe["max_steps"]), use_cpu=True, bf16=False,
                gradient_checkpointing=False, logging_steps=1, report_to="none", save_strategy="no", disable_tqdm=True)


def decoder(recipe):
    # AutoTokenizer of transformers 5 does not follow this model's tokenizer.json at digits.
    tokenizer = PreTrainedTokenizerFast(tokenizer_file=hf_hub_download(recipe["base_model"], "tokenizer.json"), eos_token="<|im_end|>",
                                        pad_token="<|im_end|>", padding_side="left", model_input_names=["input_ids", "attention_mask"])
    return dict(model=AutoModelForCausalLM.from_pretrained(recipe["base_model"], dtype=torch.float32), processing_class=tokenizer,
                peft_config=LoraConfig(**recipe["lora"], target_modules="all-linear"))


class ChangeLearningRate(TrainerCallback):
    """Gives the schedule another peak after a step, as a fork does. The optimizer keeps its moments."""

    def __init__(self, step, learning_rate):
        self.step, self.learning_rate = step, learning_rate

    def on_step_end(self, args, state, control, optimizer, lr_scheduler, **_):
        if state.global_step == self.step:
            lr_scheduler.base_lrs = [self.learning_rate for _ in optimizer.param_groups]
            for group, factor in zip(optimizer.param_groups, lr_scheduler.lr_lambdas):
                group["lr"] = self.learning_rate * factor(self.step)


def embedding(recipe, records, directory):
    import sentence_transformers as st
    from sentence_transformers.sentence_transformer.losses import MultipleNegativesRankingLoss

    no_dropout = dict(hidden_dropout_prob=0.0, attention_probs_dropout_prob=0.0)
    model = st.SentenceTransformer(recipe["base_model"], device="cpu", config_kwargs=no_dropout)
    model.max_seq_length = recipe["sequence_len"]

    args = st.SentenceTransformerTrainingArguments(directory, **arguments(recipe))
    dataset = shuffled(records, recipe).select_columns(["anchor", "positive"])
    trainer = st.SentenceTransformerTrainer(model, args, train_dataset=dataset, loss=MultipleNegativesRankingLoss(model))
    trainer.get_batch_sampler = lambda *_, **__: torch.utils.data.BatchSampler(range(len(records)), recipe["batch_size"], False)
    return trainer


def dpo(recipe, records, directory):
    from trl import DPOConfig, DPOTrainer

    args = DPOConfig(directory, beta=0.1, **arguments(recipe))
    trainer = DPOTrainer(args=args, train_dataset=shuffled(chatml(records), recipe), **decoder(recipe))
    trainer._get_train_sampler = lambda *_: torch.utils.data.SequentialSampler(records)
    initialize(trainer.model, recipe["seed"])
    return trainer


def grpo(recipe, records, directory):
    """Also replaces torch.multinomial, which only sampling uses."""
    from trl import GRPOConfig, GRPOTrainer

    def last_number(completions, answer, **_):
        return [float(re.findall(r"\d+", text)[-1:] == [want]) for text, want in zip(completions, answer)]

    def ended(completion_ids, **_):
        return [float(trainer.processing_class.eos_token_id in ids) for ids in completion_ids]

    prompts, generations = recipe["batch_size"], recipe["num_generations"]
    args = GRPOConfig(directory, num_generations=generations, max_completion_length=recipe["max_completion_length"], beta=0.0,
                      loss_type="dapo", reward_weights=[grader["weight"] for grader in recipe["graders"]], shuffle_dataset=False,
                      **arguments(recipe, generations))
    trainer = GRPOTrainer(reward_funcs=[last_number, ended], args=args, train_dataset=shuffled(chatml(records), recipe), **decoder(recipe))
    tokens_drawn = [0] * args.max_steps

    def draw(probabilities, num_samples):  # decoding.Draw, on the peer's own probabilities
        step = trainer.state.global_step
        keys = (key(recipe["seed"], FOR_COMPLETIONS, prompts * step + p, g) for p in range(prompts) for g in range(generations))
        u = torch.tensor([[uniform(k, tokens_drawn[step])] for k in keys], dtype=torch.float64)
        tokens_drawn[step] += 1
        total = probabilities.double().cumsum(1)
        return torch.searchsorted(total, u * total[:, -1:], right=True)

    torch.multinomial = draw
    initialize(trainer.model, recipe["seed"])
    return trainer
