"""Writes the LoRA step of Llama 1B and 8B as one would write it in JAX, for `accelerators -targets h100 -yardstick DIR`.

    python yardstick.py DIR

Weights and activations are bfloat16, the adapter float32; 1 x 2048 tokens, cuDNN's attention. A block's backward program
gets what jax.vjp keeps. The head is one program for all tokens.
"""
import os, sys
import jax, jax.numpy as jnp
from jax._src.cudnn import fused_attention_stablehlo as cudnn

# JAX would ask the machine for these.
cudnn.check_cudnn_version, cudnn.is_cuda_compute_capability_equal = lambda: 91900, lambda c: c == "9.0"
cudnn.check_compute_capability = lambda c: float(c) <= 9

T, H, KV, V, half = 2048, 32, 8, 128256, jnp.bfloat16


def of(*dims, dtype=half):
    return jax.ShapeDtypeStruct(dims, dtype)


def norm(x, gain):
    x = x.astype(jnp.float32)
    return (x * jax.lax.rsqrt(jnp.mean(x * x, -1, keepdims=True) + 1e-6) * gain).astype(half)


def rotate(x):
    pairs = x.shape[-1] // 2
    angles = jnp.arange(T)[:, None, None] * 1e4 ** -(jnp.arange(pairs) / pairs)
    (a, b), cos, sin = jnp.split(x, 2, -1), jnp.cos(angles).astype(half), jnp.sin(angles).astype(half)
    return jnp.concatenate([a * cos - b * sin, b * cos + a * sin], -1)


def block(x, w):
    def linear(name, x):
        return x @ w[name].T + 2 * (x @ w[name + "A"].astype(half).T) @ w[name + "B"].astype(half).T

    h = norm(x, w["norm1"])
    q, k, v = (linear(n, h).reshape(1, T, -1, x.shape[-1] // H) for n in "qkv")
    x = x + linear("o", jax.nn.dot_product_attention(rotate(q), rotate(k), v, is_causal=True, implementation="cudnn").reshape(x.shape))
    h = norm(x, w["norm2"])
    return x + linear("down", jax.nn.silu(linear("gate", h)) * linear("up", h))


def head(x, table, gain, labels):
    return -jnp.sum(jax.nn.log_softmax((norm(x, gain) @ table.T).astype(jnp.float32)) * jax.nn.one_hot(labels, V))


def write_model(folder, d, ff, layers):
    def write(name, f, *args):
        with open(f"{folder}/{name}.mlir", "w") as file:
            file.write(jax.jit(f).trace(*args).lower(lowering_platforms=("cuda",)).as_text())

    def forward(x, adapter, base):  # weights that the gradient needs are passed again, not returned
        y, back = jax.vjp(lambda x, adapter: block(x, base | adapter), x, adapter)
        kept, saved["tree"] = jax.tree.flatten(back)
        saved["shapes"] = [of(*k.shape, dtype=k.dtype) for k in kept]
        return y, [k for k in kept if not any(k is w for w in base.values())]

    kv, saved, x = KV * d // H, {}, of(1, T, d)
    sizes = dict(q=(d, d), k=(kv, d), v=(kv, d), o=(d, d), gate=(ff, d), up=(ff, d), down=(d, ff))
    base = {n: of(*s) for n, s in sizes.items()} | {n: of(d, dtype=jnp.float32) for n in ("norm1", "norm2")}
    adapter = {n + "A": of(8, s[1], dtype=jnp.float32) for n, s in sizes.items()} | {n + "B": of(s[0], 8, dtype=jnp.float32) for n, s in sizes.items()}
    os.makedirs(folder, exist_ok=True)
    write(f"{layers}-forward", forward, x, adapter, base)
    write(f"{layers}-backward", lambda kept, dy: jax.tree.unflatten(saved["tree"], kept)(dy), saved["shapes"], x)
    write("1-head", jax.value_and_grad(head), x, of(V, d), base["norm1"], of(1, T, dtype=jnp.int32))


write_model(f"{sys.argv[1]}/llama1b", 2048, 8192, 16)
write_model(f"{sys.argv[1]}/llama8b", 4096, 14336, 32)
