# Writes q8.json: numbers, and their Q8_0 bytes according to llama.cpp's Python package.
import base64, json
import numpy as np
from gguf import quants, GGMLQuantizationType as T

x = np.array(json.load(open("q8.json"))["numbers"], dtype=np.float32)
q = quants.quantize(x.reshape(1, -1), T.Q8_0)
json.dump({"numbers": [float(v) for v in x], "bytes": base64.b64encode(q.tobytes()).decode()}, open("q8.json", "w"))
