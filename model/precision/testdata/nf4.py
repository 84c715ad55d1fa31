"""Writes nf4.json: numbers, and what bitsandbytes makes of them in NF4. Run it in this folder."""
import json
import bitsandbytes, torch
from bitsandbytes.functional import dequantize_4bit, quantize_4bit

torch.manual_seed(1)
x = torch.randn(3, 64) * torch.tensor([[0.02], [5], [1e-6]])
rounded = dequantize_4bit(*quantize_4bit(x, blocksize=64, quant_type="nf4", compress_statistics=False))
with open("nf4.json", "w") as file:
    json.dump({"bitsandbytes": bitsandbytes.__version__, "x": x.flatten().tolist(), "rounded": rounded.flatten().tolist()}, file)
