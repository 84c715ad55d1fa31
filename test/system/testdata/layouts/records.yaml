# Each layout has a conversation of conversations.json, as a record for each task.

- name: messages
  conversation: history
  causal_lm:
    messages: &whole
      - &system {role: system, content: Be brief.}
      - &hi {role: user, content: Hi.}
      - &hello {role: assistant, content: Hello.}
      - &ring {role: user, content: "Ring?"}
      - &chosen {role: assistant, content: Yes.}
  dpo:
    chosen: *whole
    rejected: [*system, *hi, *hello, *ring, &rejected {role: assistant, content: No.}]
  grpo:
    messages: &prompt [*system, *hi, *hello, *ring]

- name: lists
  conversation: history
  causal_lm: {prompt: *prompt, completion: [*chosen]}
  dpo: {prompt: *prompt, chosen: [*chosen], rejected: [*rejected]}
  grpo: {prompt: *prompt}

- name: alpaca
  conversation: history
  causal_lm: {system: Be brief., history: [[Hi., Hello.]], instruction: "Ring?", output: Yes.}
  dpo: {system: Be brief., history: [[Hi., Hello.]], instruction: "Ring?", chosen: Yes., rejected: No.}
  grpo: {system: Be brief., history: [[Hi., Hello.]], instruction: "Ring?"}

- name: texts
  conversation: text
  causal_lm: {prompt: "Ring?", completion: Yes.}
  dpo: {prompt: "Ring?", chosen: Yes., rejected: No.}
  grpo: {prompt: "Ring?"}

- name: formatted
  conversation: text
  causal_lm: {prompt: &formatted "<calm><|turn|>u:Ring?<|end|><|turn|>a:", completion: Yes.}
  dpo: {prompt: *formatted, chosen: "Yes.<|end|>\n", rejected: No.<|end|>}
  grpo: {prompt: *formatted}

- name: openai
  conversation: tools
  causal_lm:
    tools: &tools [{type: function, function: {name: ring}}]
    messages:
      - *ring
      - &call1 {role: assistant, content: null, tool_calls: [{id: a, type: function, function: {name: ring, arguments: '{"n":1}'}}]}
      - &result {role: tool, tool_call_id: a, content: stuck}
      - &call2 {role: assistant, tool_calls: [{id: b, type: function, function: {name: ring, arguments: '{"n":2}'}}]}
  dpo:
    input: &input {tools: *tools, messages: [*ring, *call1, *result]}
    preferred_output: [*call2]
    non_preferred_output: [*rejected]
  grpo: *input

- name: functions
  conversation: tools
  causal_lm:
    functions: [{name: ring}]
    messages:
      - *ring
      - &function1 {role: assistant, function_call: {name: ring, arguments: '{"n":1}'}}
      - &returned {role: function, name: ring, content: stuck}
      - &function2 {role: assistant, function_call: {name: ring, arguments: '{"n":2}'}}
  dpo: {functions: [{name: ring}], prompt: [*ring, *function1, *returned], chosen: [*function2], rejected: [*rejected]}
  grpo: {functions: [{name: ring}], messages: [*ring, *function1, *returned]}

- name: sharegpt
  conversation: tools
  causal_lm:
    tools: &bare '[{"name": "ring"}]'
    conversations:
      - &human {from: human, value: "Ring?"}
      - &value1 {from: function_call, value: '{"name":"ring","arguments":{"n":1}}'}
      - &observation {from: observation, value: stuck}
      - &value2 {from: function_call, value: '[{"name":"ring","arguments":{"n":2}}]'}
  dpo: {tools: *bare, conversations: [*human, *value1, *observation], chosen: *value2, rejected: {from: gpt, value: No.}}
  grpo: {tools: *bare, conversations: [*human, *value1, *observation]}

- name: swift
  conversation: tools
  causal_lm:
    tools: *bare
    messages: &swift
      - *ring
      - &content1 {role: tool_call, content: '{"name":"ring","arguments":{"n":1}}'}
      - &response {role: tool_response, content: stuck}
      - {role: tool_call, content: '{"name":"ring","arguments":{"n":2}}'}
  dpo: {tools: *bare, messages: *swift, rejected_response: No.}
  grpo: {tools: *bare, messages: [*ring, *content1, *response]}
