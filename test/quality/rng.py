"""Restates job/rng and shard.Permute, so that a peer can have Carillon's order of examples, initial values for LoRA, and draws."""
import numpy as np
import torch

FOR_EXAMPLES, FOR_INIT, FOR_COMPLETIONS = 1, 5, 23
MASK = 0xFFFFFFFF


def scramble(x):
    x = (x ^ x >> 16) * 0x7FEB352D & MASK
    x = (x ^ x >> 15) * 0x846CA68B & MASK
    return x ^ x >> 16


def key(seed, *where):
    k = seed & MASK, seed >> 32
    for x in where:
        a = scramble(k[0] ^ x & MASK)
        b = scramble((k[1] + a & MASK) ^ ((x >> 32) * 0x9E3779B9 & MASK))
        k = a + b & MASK, b
    return k


def number(k, i):
    return scramble((scramble(i & MASK ^ k[0]) + (i >> 32) * 0x9E3779B9 & MASK) ^ k[1])


def uniform(k, i):
    return (number(k, i) >> 8) / 2**24


def order(seed, n):
    k, half = key(seed, FOR_EXAMPLES, 0), ((n - 1).bit_length() + 1) // 2

    def permute(i):
        left, right = divmod(i, 1 << half)
        for turn in range(4):
            left, right = right, left ^ number(k, turn << 32 | right) % (1 << half)
        i = left << half | right
        return i if i < n else permute(i)

    return [permute(i) for i in range(n)]


def initialize(model, seed):
    for name, p in model.named_parameters():
        if "lora_A.default" in name:
            fnv = 0xCBF29CE484222325
            for byte in name.replace(".default", "").encode():
                fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
            u = uniform(key(seed, FOR_INIT, fnv), np.arange(p.numel(), dtype=np.uint64))
            p.data.copy_(torch.tensor((2 * u - 1) / p.shape[1] ** 0.5).view_as(p))
