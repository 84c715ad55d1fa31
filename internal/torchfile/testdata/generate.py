"""Writes the files of this directory. It needs torch and safetensors."""
import os

import torch
from safetensors.torch import save_file


class Hostile:
    def __reduce__(self):
        return os.mkdir, ("code-ran",)


os.chdir(os.path.dirname(os.path.abspath(__file__)))
torch.manual_seed(0)
x = torch.randn(3, 4)
state = torch.nn.Linear(2, 3).state_dict()
state.update(tied=x, transposed=x.T, sliced=x[1:, ::2], scalar=x[2, 3], empty=torch.zeros(0, 3), half=x.half(), brain=x.bfloat16(),
             ids=torch.arange(4).expand(2, 4), parameter=torch.nn.Parameter(x + 1))

save_file({name: t.detach().contiguous().clone() for name, t in state.items()}, "want.safetensors")
torch.save(state, "zip.bin")
torch.save(state, "legacy.bin", _use_new_zipfile_serialization=False)
torch.save(state, "protocol5.bin", _use_new_zipfile_serialization=False, pickle_protocol=5)

refused = dict(hostile=Hostile(), sparse=x.to_sparse(), nested=dict(y=x), huge=torch.zeros(1).expand(1 << 35))
for name, value in refused.items():
    torch.save(dict(x=value), name + ".bin", _use_new_zipfile_serialization=False)
