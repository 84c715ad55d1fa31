"""Tunes Granite on ShareGPT's tool calls, and asks the result for a call: with OpenAI's package, and in transformers.

usage: tools.py CARILLON DIR. Needs openai, transformers and peft. It fetches the model."""
import json
import pathlib
import subprocess
import sys

import openai
import peft
import transformers

MODEL = "ibm-granite/granite-4.0-350m"
FUNCTION = {
    "name": "get_weather",
    "description": "Gets the weather.",
    "parameters": {"type": "object", "properties": {"city": {"type": "string"}}},
}
TOOLS = [{"type": "function", "function": FUNCTION}]

carillon = sys.argv[1]
folder = pathlib.Path(sys.argv[2])
adapter = str(folder / "run" / "adapter")
tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)


def question(city):
    return {"role": "user", "content": f"What is the weather in {city}?"}


def call(city):
    return {"name": "get_weather", "arguments": {"city": city}}


def record(city):
    turns = [{"from": "human", "value": question(city)["content"]}, {"from": "function_call", "value": json.dumps(call(city))}]
    return {"tools": json.dumps([FUNCTION]), "conversations": turns}


def train():
    data = folder / "calls.jsonl"
    data.write_text("".join(json.dumps(record(city)) + "\n" for city in ("Ghent", "Bruges")))

    probes = folder / "probes.jsonl"  # One is faster than the usual ones.
    probes.write_text('{"text": "Hello."}\n')

    job = [str(data), "--base", MODEL, "--set", f"probes={probes}"]
    for key in "max_steps=2", "batch_size=1", "val_set_size=0", "watch=none", f"output_dir={folder / 'run'}":
        job += ["--set", key]

    # The untuned model calls tools too, so the trained tokens are checked as well as the answers.
    preview = json.loads(subprocess.check_output([carillon, "preview", *job, "--json"]))
    answer = {"role": "assistant", "content": "", "tool_calls": [{"type": "function", "function": call("Ghent")}]}
    expected = tokenizer.apply_chat_template([question("Ghent"), answer], tools=TOOLS, return_dict=False)
    assert preview["examples"][0]["tokens"] == expected, preview["examples"][0]

    subprocess.run([carillon, "train", *job], check=True)


def check_openai():
    command = [carillon, "serve", f"tuned={adapter}", "--dir", str(folder / "server"), "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            client = openai.OpenAI(base_url=server.stdout.readline().split()[-1], api_key="none")
            reply = client.chat.completions.create(model="tuned", messages=[question("Paris")], tools=TOOLS, max_tokens=40)
        finally:
            server.terminate()

    choice = reply.choices[0]
    print("openai:", choice.message.tool_calls)
    assert choice.finish_reason == "tool_calls" and choice.message.content is None, choice

    function = choice.message.tool_calls[0].function
    assert {"name": function.name, "arguments": json.loads(function.arguments)} == call("Paris")


def check_transformers():
    model = peft.PeftModel.from_pretrained(transformers.AutoModelForCausalLM.from_pretrained(MODEL).float(), adapter)
    inputs = tokenizer.apply_chat_template(
        [question("Paris")], tools=TOOLS, add_generation_prompt=True, return_dict=True, return_tensors="pt")

    output = model.generate(**inputs, max_new_tokens=40, do_sample=False)
    text = tokenizer.decode(output[0, inputs["input_ids"].shape[1]:])
    print(f"transformers: {text!r}")
    assert text == f"<tool_call>\n{json.dumps(call('Paris'))}\n</tool_call>{tokenizer.eos_token}"


train()
check_openai()
check_transformers()
