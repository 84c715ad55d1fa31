package data

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
)

// Files that other programs write are read correctly. In the expected rows, ⟦⟧ marks the tokens with a loss.
func TestFilesOfOtherPrograms(t *testing.T) {
	const (
		bos    = "<|begin_of_text|>"
		ask    = `{"role":"user","content":"2+2?"}`
		answer = `{"role":"assistant","content":"Four."}`
		five   = `{"role":"assistant","content":"Five."`
		asked  = "<|im_start|>user\n2+2?<|im_end|>\n<|im_start|>assistant\n"
	)
	talk := func(turns ...string) string { return `{"messages":[` + strings.Join(turns, ",") + `]}` }
	right := asked + "Five.<|im_end|>\n" + asked + "⟦Four.<|im_end|>⟧\n"

	for _, tt := range []struct {
		name, tokenizer, file, text string
		d                           job.Dataset
		want                        string // the first rows joined by " | ", or a part of the error
	}{
		{
			"a text that a chat template has written", "llama3", "x.jsonl", `{"text":"` + bos + `Red?"}`, job.Dataset{},
			"⟦" + bos + "Red?<|eot_id|>⟧",
		},
		{
			"a prompt that a chat template has written", "llama3", "x.jsonl", `{"prompt":"` + bos + `Red?","completion":"Yes."}`,
			job.Dataset{}, bos + "Red?⟦Yes.<|eot_id|>⟧",
		},
		{
			"a completion alone with a beginning", "llama3", "x.jsonl", `{"prompt":"","completion":"` + bos + `Yes."}`, job.Dataset{},
			bos + "⟦Yes.<|eot_id|>⟧",
		},

		{"weight: 0", "qwen2", "x.jsonl", talk(ask, five+`,"weight":0}`, ask, answer), job.Dataset{}, right},
		{"weight: 0.0", "qwen2", "x.jsonl", talk(ask, five+`,"weight":0.0}`, ask, answer), job.Dataset{}, right},
		{"loss: false", "qwen2", "x.jsonl", talk(ask, five+`,"loss":false}`, ask, answer), job.Dataset{}, right},
		{"train: false", "qwen2", "x.jsonl", talk(ask, five+`,"train":false}`, ask, answer), job.Dataset{}, right},
		{
			"marks in a table", "qwen2", "x.csv",
			"messages\n" + `"[` + strings.ReplaceAll(ask+","+five+`,"weight":"0.0"},`+ask+","+answer, `"`, `""`) + `]"`, job.Dataset{},
			right,
		},
		{
			"another name", "qwen2", "x.jsonl", talk(ask, five+`,"keep":"no"}`), job.Dataset{FieldTraining: "keep"},
			`field "keep": "no"; expected true or false, or 1 or 0`,
		},
		{"the recipe's name", "qwen2", "x.jsonl", talk(ask, five+`,"keep":0}`, ask, answer), job.Dataset{FieldTraining: "keep"}, right},
		{
			"roles_to_train", "qwen2", "x.jsonl", talk(ask, answer), job.Dataset{RolesToTrain: []string{"human"}},
			"<|im_start|>user\n⟦2+2?<|im_end|>⟧\n<|im_start|>assistant\nFour.<|im_end|>\n",
		},
		{
			"roles", "qwen2", "x.jsonl", talk(ask, `{"role":"system","content":"Four."}`),
			job.Dataset{Roles: map[string][]string{"assistant": {"agent", "system"}}}, asked + "⟦Four.<|im_end|>⟧\n",
		},
		{
			"an own name in roles_to_train", "qwen2", "x.jsonl", talk(`{"role":"client","content":"2+2?"}`, answer),
			job.Dataset{Roles: map[string][]string{"user": {"client"}}, RolesToTrain: []string{"client"}},
			"<|im_start|>user\n⟦2+2?<|im_end|>⟧\n<|im_start|>assistant\nFour.<|im_end|>\n",
		},
		{
			"roles in a prompt and its completion", "qwen2", "x.jsonl",
			`{"prompt":[` + ask + `],"completion":[{"role":"agent","content":"Four."}]}`,
			job.Dataset{Roles: map[string][]string{"assistant": {"agent"}}}, asked + "⟦Four.<|im_end|>⟧\n",
		},
		{
			"an unknown role", "qwen2", "x.jsonl", talk(ask, `{"role":"agent","content":"Four."}`), job.Dataset{},
			"to add names, set the dataset's roles",
		},
		{
			"roles without a conversation", "qwen2", "x.jsonl", `{"text":"Red?"}`,
			job.Dataset{Roles: map[string][]string{"user": {"a"}}}, "roles: only conversations have roles",
		},
		{
			"an unknown mark", "qwen2", "x.jsonl", talk(ask, five+`,"is_label":0}`), job.Dataset{},
			`field "is_label": it may say what to train on`,
		},
		{
			"train_detail", "qwen2", "x.jsonl",
			talk(ask, `{"role":"assistant","content":"Five. No, four.","train_detail":[{"begin_offset":0,"end_offset":4,"train":false},`+
				`{"begin_offset":5,"end_offset":14,"train":true}]}`),
			job.Dataset{}, asked + "Five.⟦ No, four.<|im_end|>⟧\n",
		},
		{
			"training_detail of a part in the middle", "qwen2", "x.jsonl",
			talk(ask, `{"role":"assistant","content":"é Five four","training_detail":[{"begin_offset":0,"end_offset":0,"train":true},`+
				`{"begin_offset":6,"end_offset":20,"train":true}]}`),
			job.Dataset{}, asked + "⟦é⟧ Five⟦ four<|im_end|>⟧\n",
		},

		{
			"loss_scale", "qwen2", "x.jsonl", talk(ask, five+`,"loss_scale":0.0}`), job.Dataset{},
			`field "loss_scale": it may say what to train on`,
		},
		{
			"the text of a user", "qwen2", "x.jsonl", talk(`{"role":"user","content":"u"}`, answer),
			job.Dataset{RolesToTrain: []string{"user"}}, "<|im_start|>user\n⟦u<|im_end|>⟧\n<|im_start|>assistant\nFour.<|im_end|>\n",
		},
		{
			"an instruction as a conversation", "qwen2", "x.jsonl",
			`{"instruction":"Add.","input":"2+2","output":"Four.","history":[["2+3?","Five."]]}`, job.Dataset{Type: schema.TypeInstruction},
			"<|im_start|>user\n2+3?<|im_end|>\n<|im_start|>assistant\n⟦Five.<|im_end|>⟧\n<|im_start|>user\nAdd.\n2+2<|im_end|>\n" +
				"<|im_start|>assistant\n⟦Four.<|im_end|>⟧\n",
		},

		{
			"NaN in another field", "qwen2", "x.jsonl", `{"prompt":"a","completion":" NaN b","score":NaN}`, job.Dataset{},
			"a⟦ NaN b<|im_end|>⟧",
		},
		{
			"-Infinity in a list", "qwen2", "x.json", `[{"prompt":"a","completion":"b","score":[-Infinity, Infinity]}]`, job.Dataset{},
			"a⟦b<|im_end|>⟧",
		},
		{
			"TRL's prompt and completion of messages", "qwen2", "x.jsonl", `{"prompt":[` + ask + `],"completion":[` + answer + `]}`,
			job.Dataset{}, asked + "⟦Four.<|im_end|>⟧\n",
		},
		{
			"an answer in the prompt", "qwen2", "x.jsonl",
			`{"prompt":[` + ask + "," + five + "}," + ask + `],"completion":[` + answer + `]}`, job.Dataset{}, right,
		},
		{
			"messages as JSON text", "qwen2", "x.jsonl",
			`{"conversations":"[{\"from\":\"human\",\"value\":\"2+2?\"},{\"from\":\"gpt\",\"value\":\"Four.\"}]"}`, job.Dataset{},
			asked + "⟦Four.<|im_end|>⟧\n",
		},
		{"texts", "qwen2", "x.jsonl", `{"text":"red"}` + "\n" + `{"text":"blue"}`, job.Dataset{}, "⟦red<|im_end|>⟧ | ⟦blue<|im_end|>⟧"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.d.Path = file(t, tt.file, tt.text)
			spec := job.Spec{
				Data:         job.Data{Datasets: []job.Dataset{tt.d}},
				Tokenization: job.Tokenization{SequenceLen: 96},
				Tuning:       job.Tuning{Method: "lora"},
			}
			if strings.Contains(tt.text, "role") || strings.Contains(tt.text, "from") || tt.d.Type == schema.TypeInstruction {
				spec.ChatTemplate = "chatml"
			}

			got := previewed(t, spec, tt.tokenizer)
			isWantedError := strings.HasPrefix(got, "error: ") && strings.Contains(got, tt.want)
			if got != tt.want && !isWantedError {
				t.Errorf("got  %q\nwant %q", got, tt.want)
			}
		})
	}
}

// Labels in the spellings of other programs are mapped to the right classes.
func TestLabelsOfOtherPrograms(t *testing.T) {
	for _, tt := range []struct{ name, labels, file, want string }{
		{"1 and 1.0", `[1, 1.0, "1", 0, "0.0"]`, "", "0 2, 1 3"},
		{"true and True", `[true, "True", "true", "FALSE"]`, "", "false 1, true 3"},
		{"-1 beside 0, 1 and 2 means none", `[0, 1, 2, -1, 0, -1]`, "", "0 2, 1 1, 2 1; 2 examples with the label -1 dropped"},
		{"-1.0 in a table", "a,-1.0\nb,0.0\nc,1.0\nd,2.0\n", "x.csv", "0 1, 1 1, 2 1; 1 example with the label -1 dropped"},
		{"-1 beside 0 and 1 may be a class", `[0, 1, -1]`, "", "-1 1, 0 1, 1 1; if it means that there is no label"},
		{"-1 and 1 are classes", `[1, -1]`, "", "-1 1, 1 1"},
		{"-1 beside the recipe's labels", `[0, 1, -1]`, "0,1", "0 1, 1 1; 1 example with the label -1 dropped"},
		{"numbers from 1", `[1, 2, 1]`, "bad,fair,good", `labels: ["bad" "fair" "good"]; expected "1" too`},
		{"names for numbers", `[0, 1, 1]`, "bad,good", "bad 1, good 2"},
		{"too few names for numbers", `[0, 1, 2]`, "bad,good", `labels: ["bad" "good"]; expected "0" too`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			spec := job.Spec{
				Data:         job.Data{Datasets: []job.Dataset{{Type: schema.TypeClassification}}},
				Tokenization: job.Tokenization{SequenceLen: 8},
				Tuning:       job.Tuning{Method: "lora"},
			}
			if tt.file == "x.csv" {
				spec.Datasets[0].Columns = []string{"text", "label"}
				spec.Datasets[0].Path = file(t, tt.file, tt.labels)
			} else {
				var lines strings.Builder
				for i, label := range strings.Split(strings.Trim(tt.labels, "[]"), ", ") {
					fmt.Fprintf(&lines, "{\"text\":\"a%d\",\"label\":%s}\n", i, label)
				}
				spec.Datasets[0].Path = file(t, "x.jsonl", lines.String())
				if tt.file != "" {
					spec.Labels = strings.Split(tt.file, ",")
				}
			}

			c, err := Load(t.Context(), spec, nil)
			if err != nil {
				t.Fatal(err)
			}

			spec, err = resolve(c, spec, false)
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				_, report, err := rowsOf(t, c, spec, fixture(t, "qwen2"), 0)
				if err != nil {
					t.Fatal(err)
				}
				got = withWarnings(report)
				var counts []string
				for _, l := range report.Labels {
					counts = append(counts, fmt.Sprintf("%s %d", l.Name, l.Train))
				}
				got = strings.Join(counts, ", ") + ";" + got
			}

			for want := range strings.SplitSeq(tt.want, "; ") {
				if !strings.Contains(got, want) {
					t.Errorf("got %s\nwant %s", got, want)
				}
			}
		})
	}
}

// toolTemplate writes tools and calls as most templates do.
const toolTemplate = `{% if tools %}<|im_start|>system{% for tool in tools %}
{{ tool | tojson }}{% endfor %}<|im_end|>
{% endif %}{% for m in messages %}<|im_start|>{{ m.role }}
{% if m.content %}{{ m.content }}{% endif %}{% for call in m.tool_calls %}` +
	`<tool_call>{"name": "{{ call.function.name }}", "arguments": {{ call.function.arguments | tojson }}}</tool_call>` +
	`{% endfor %}<|im_end|>
{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant
{% endif %}`

// The text is that of transformers' apply_chat_template(messages, tools=tools), for arguments that are an object.
func TestToolCalls(t *testing.T) {
	const text = "<|im_start|>system{\"type\": \"function\", \"function\": {\"name\": \"now\", \"parameters\": {\"zone\": " +
		"\"string\", \"a\": [1.0, 2]}, \"description\": \"Tells the time\"}}<|im_end|>\n<|im_start|>user\nTime?<|im_end|>\n" +
		"<|im_start|>assistant\n⟦<tool_call>{\"name\": \"now\", \"arguments\": {\"zone\": \"UTC\", \"at\": " +
		"1}}</tool_call><|im_end|>⟧\n<|im_start|>tool\n12:00<|im_end|>\n<|im_start|>assistant\n⟦Noon.<|im_end|>⟧\n"
	const tool = `{"name":"now","parameters":{"zone":"string","a":[1.0,2]},"description":"Tells the time"}`
	row := func(tools, call string) string {
		return `{` + tools + `,"messages":[{"role":"user","content":"Time?"},{"role":"assistant",` + call +
			`},{"role":"tool","name":"now","content":"12:00"},{"role":"assistant","content":"Noon."}]}`
	}
	template := file(t, "tools.jinja", toolTemplate)

	for _, tt := range []struct{ name, template, row, want string }{
		{
			"objects", template,
			row(`"tools":[{"type":"function","function":`+tool+`}]`,
				`"tool_calls":[{"id":"1","type":"function","function":{"name":"now","arguments":{"zone":"UTC","at":1}}}]`), text,
		},
		{
			"arguments as text, as OpenAI has them", template,
			row(`"tools":[{"type":"function","function":`+tool+`}]`,
				`"content":null,"tool_calls":[{"type":"function","function":{"name":"now","arguments":"{\"zone\":\"UTC\",\"at\":1}"}}]`),
			text,
		},
		{
			"the older names", template,
			row(`"functions":[`+tool+`]`, `"content":"","function_call":{"name":"now","arguments":"{\"zone\":\"UTC\",\"at\":1}"}`), text,
		},
		{
			"tools as text", template,
			row(`"tools":"[{\"type\":\"function\",\"function\":`+strings.ReplaceAll(tool, `"`, `\"`)+`}]"`,
				`"tool_calls":[{"function":{"name":"now","arguments":{"zone":"UTC","at":1}}}]`), text,
		},
		{
			"calls without a function", template,
			row(`"tools":["`+strings.ReplaceAll(`{"type":"function","function":`+tool+`}`, `"`, `\"`)+`"]`,
				`"tool_calls":[{"name":"now","arguments":"{\"zone\":\"UTC\",\"at\":1}"}]`), text,
		},
		{
			"a tool whose name is in the text anyway", "zephyr", row(`"tools":[{"name":"Time"}]`, `"content":"x"`),
			`error: x.jsonl:1: chat template zephyr: it does not render tools or tool calls, such as "Time"`,
		},
		{
			"such a call", "zephyr", row(`"tools":[]`, `"content":"x","tool_calls":[{"name":"Time"}]`),
			`error: x.jsonl:1: chat template zephyr: it does not render tools or tool calls, such as "Time"`,
		},
		{
			"a template without tools", "zephyr", row(`"tools":[`+tool+`]`, `"content":"x"`),
			`error: x.jsonl:1: chat template zephyr: it does not render tools or tool calls, such as "now"`,
		},
	} {
		spec := job.Spec{
			Data:         job.Data{Datasets: []job.Dataset{{Path: file(t, "x.jsonl", tt.row)}}},
			Tokenization: job.Tokenization{SequenceLen: 400, Formatting: job.Formatting{ChatTemplate: tt.template}},
			Tuning:       job.Tuning{Method: "lora"},
		}

		if got := previewed(t, spec, "qwen2"); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s:\ngot  %q\nwant %q", tt.name, got, tt.want)
		}
	}
}

// With train_on_inputs everything has a loss but what the data excludes.
func TestTrainOnInputsKeepsMarks(t *testing.T) {
	spec := job.Spec{
		Data: job.Data{Datasets: []job.Dataset{
			{
				Path: file(t, "x.jsonl",
					`{"messages":[{"role":"user","content":"a"},{"role":"assistant","content":"b","weight":0},{"role":"user",`+
						`"content":"c"},{"role":"assistant","content":"d"}]}`),
			},
		}},
		Tokenization: job.Tokenization{SequenceLen: 96, Formatting: job.Formatting{ChatTemplate: "chatml"}},
		Objective:    withLoss(job.Loss{TrainOnInputs: true}),
		Tuning:       job.Tuning{Method: "lora"},
	}

	const want = "⟦<|im_start|>user\na<|im_end|>\n<|im_start|>assistant\n⟧b<|im_end|>⟦\n<|im_start|>user\nc<|im_end|>\n" +
		"<|im_start|>assistant\nd<|im_end|>\n⟧"
	if got := previewed(t, spec, "qwen2"); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// Some templates remove an answer's reasoning, or pass over the field that has it.
func TestReasoningIsNotLost(t *testing.T) {
	const removes = "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content.split('</think>')[-1] }}<|im_end|>{% endfor %}{% if " +
		"add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
	for _, tt := range []struct{ template, answer, want string }{
		{removes, `"content":"<think>Hm.</think>Four."`, "it leaves out a part of the field content of message 2"},
		{removes, `"content":"Four."`, ""},
		{"chatml", `"content":"Four.","reasoning_content":"Hm."`, "it leaves out a part of the field reasoning_content of message 2"},
		{"chatml", `"content":"<think>Hm.</think>Four."`, ""},
	} {
		spec := job.Spec{
			Data: job.Data{Datasets: []job.Dataset{
				{Path: file(t, "x.jsonl", `{"messages":[{"role":"user","content":"2+2?"},{"role":"assistant",`+tt.answer+`}]}`)},
			}},
			Tokenization: job.Tokenization{SequenceLen: 96, Formatting: job.Formatting{ChatTemplate: tt.template}},
			Tuning:       job.Tuning{Method: "lora"},
		}

		if got := previewed(t, spec, "qwen2"); strings.HasPrefix(got, "error: ") != (tt.want != "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q; want %q", tt.answer, got, tt.want)
		}
	}
}

// previewed returns all rows of a recipe's data as carillon preview shows them, or its error.
func previewed(t *testing.T, spec job.Spec, tokenizer string) string {
	t.Helper()
	tok := fixture(t, tokenizer)
	c, err := Load(t.Context(), spec, nil)
	if err == nil {
		spec, err = resolve(c, spec, false)
	}
	if err != nil {
		return "error: " + err.Error()
	}

	spec.Lanes = 1
	spec.MicroBatchSize = 1
	tokenized, err := c.Tokenize(t.Context(), spec, Model{Tokenizer: tok, VocabSize: tok.VocabSize()})
	if err != nil {
		return "error: " + err.Error()
	}

	var texts []string
	for _, r := range must(tokenized.Preview(t.Context(), 10)) {
		var b strings.Builder
		for _, s := range r.Segments {
			for _, span := range s {
				text := span.Text
				if span.Trained {
					text = "⟦" + text + "⟧"
				}
				b.WriteString(text)
			}
		}
		texts = append(texts, strings.ReplaceAll(b.String(), "⟧⟦", ""))
	}
	return strings.Join(texts, " | ")
}

func TestEachClassGivesItsShare(t *testing.T) {
	for seed := range uint64(20) {
		var examples []schema.Example
		for label, n := range map[string]int{"common": 160, "some": 30, "rare": 10} {
			for i := range n {
				examples = append(examples, schema.Example{Type: schema.TypeClassification, Text: fmt.Sprint(i), Label: label})
			}
		}

		err := splitExamples(examples, 0.1, seed)
		held := map[string]int{}
		for _, x := range examples {
			if x.Validation {
				held[x.Label]++
			}
		}

		if want := map[string]int{"common": 16, "some": 3, "rare": 1}; err != nil || !maps.Equal(held, want) {
			t.Errorf("seed %d: %v, %v are held out; want %v", seed, err, held, want)
		}
	}
}
