package schema_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/guess"
	"carillon/data/records"
	. "carillon/data/schema"
	"carillon/job"
)

// read returns the schema that guess.Read chooses with the default options.
func read(d job.Dataset, rows []records.Record) (Schema, error) {
	r, err := guess.Read(d, rows, guess.Options{})
	return r.Schema, err
}

// Each row is read with its type set and with its type guessed.
func TestSchemas(t *testing.T) {
	hi := []chat.Message{{Role: "user", Content: "hi"}, {Role: "assistant", Content: "yes"}}
	for _, tt := range []struct {
		kind, row string
		want      Example
	}{
		{"completion", `{"text":"a\nb","meta":{}}`, Example{Type: TypeText, Text: "a\nb"}},
		{"text", `{"content":"a"}`, Example{Type: TypeText, Text: "a"}},
		{
			"prompt_completion", `{"prompt":"a","completion":"b","text":3}`,
			Example{Type: TypePromptCompletion, Prompt: "a", Completion: "b"},
		},
		{"prompt_completion", `{"prompt":"","response":"b"}`, Example{Type: TypePromptCompletion, Completion: "b"}},
		{"alpaca", `{"instruction":"Do.","input":"this","output":"Done."}`,
			Example{
				Type: TypeAlpaca, Prompt: chat.AlpacaWithInput + "\n\n### Instruction:\nDo.\n\n### Input:\nthis\n\n### Response:\n",
				Completion: "Done.",
			}},
		{"alpaca", `{"instruction":"Do.","input":"","output":"Done.","text":"all of it","history":[]}`,
			Example{Type: TypeAlpaca, Prompt: chat.AlpacaPlain + "\n\n### Instruction:\nDo.\n\n### Response:\n", Completion: "Done."}},
		{"alpaca", `{"instruction":"Do.","context":null,"response":"Done."}`,
			Example{Type: TypeAlpaca, Prompt: chat.AlpacaPlain + "\n\n### Instruction:\nDo.\n\n### Response:\n", Completion: "Done."}},
		{"alpaca", `{"instruction":"Do.","input":"this","output":"Done.","system":"Be brief."}`,
			Example{
				Type: TypeAlpaca, Prompt: "Be brief.\n\n### Instruction:\nDo.\n\n### Input:\nthis\n\n### Response:\n", Completion: "Done.",
			}},
		{
			"sharegpt", `{"conversations":[{"from":"human","value":"hi"},{"from":"gpt","value":"yes"}],"tools":"[]"}`,
			Example{Type: TypeShareGPT, Messages: hi},
		},
		{
			"sharegpt", `{"system":"s","conversations":[{"from":"user","value":"hi"},{"from":"gpt","value":"f()"},` +
				`{"from":"observation","value":"3"}]}`,
			Example{
				Type: TypeShareGPT,
				Messages: []chat.Message{
					{Role: "system", Content: "s"}, {Role: "user", Content: "hi"}, {Role: "assistant", Content: "f()"},
					{Role: "tool", Content: "3"},
				},
			},
		},
		{
			"messages", `{"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":"yes","tool_calls":[]}],"prompt":"hi"}`,
			Example{Type: TypeMessages, Messages: hi},
		},
		{
			"chat_template", `{"conversations":[{"role":"user","content":"hi"},{"role":"assistant","content":"yes"}]}`,
			Example{Type: TypeMessages, Messages: hi},
		},
		{
			"messages", `{"messages":[{"role":"user","content":[{"type":"text","text":"h"},"i"]},{"role":"assistant","content":null},` +
				`{"role":"assistant","content":"yes"}]}`,
			Example{
				Type: TypeMessages,
				Messages: []chat.Message{
					{Role: "user", Content: "hi"}, {Role: "assistant", Content: ""}, {Role: "assistant", Content: "yes"},
				},
			},
		},
		{"classification", `{"text":"a","label":"good"}`, Example{Type: TypeClassification, Text: "a", Label: "good"}},
		{"classification", `{"sentence":"a","label":1,"idx":0}`, Example{Type: TypeClassification, Text: "a", Label: "1"}},
		{"classification", `{"text":"a","target":2.0}`, Example{Type: TypeClassification, Text: "a", Label: "2"}},
		{"classification", `{"review":"a","label":true}`, Example{Type: TypeClassification, Text: "a", Label: "true"}},
		{"classification", `{"text":"a","label":"1"}`, Example{Type: TypeClassification, Text: "a", Label: "1"}},
		{
			"classification", `{"question":"a","sentence":"b","label":"x"}`,
			Example{Type: TypeClassification, Text: "a", Text2: "b", Label: "x"},
		},
		{
			"classification", `{"premise":"a","hypothesis":"b","label":-1}`,
			Example{Type: TypeClassification, Text: "a", Text2: "b", Label: "-1"},
		},
		{"classification", `{"text":"a","text2":"b","label":1e1}`, Example{Type: TypeClassification, Text: "a", Text2: "b", Label: "10"}},
		{"regression", `{"sentence1":"a","sentence2":"b","label":3.8}`, Example{Type: TypeRegression, Text: "a", Text2: "b", Value: 3.8}},
		{"regression", `{"text":"a","score":300}`, Example{Type: TypeRegression, Text: "a", Value: 300}},
		{"regression", `{"text":"a","label":"-1e-3"}`, Example{Type: TypeRegression, Text: "a", Value: -1e-3}},
		{"seq2seq", `{"source":"a","target":"b"}`, Example{Type: TypeSeq2Seq, Prompt: "a", Completion: "b"}},
		{"seq2seq", `{"article":"a","highlights":"b","id":1}`, Example{Type: TypeSeq2Seq, Prompt: "a", Completion: "b"}},
	} {
		for _, kind := range []string{tt.kind, ""} {
			rows := RowsFrom(t, tt.row)
			s, err := read(job.Dataset{Type: kind}, rows)
			if err != nil {
				t.Errorf("%s as type %q: %v", tt.row, kind, err)
				continue
			}

			got, err := s.Example(rows[0])
			want := tt.want
			want.From = "x.jsonl:1"
			want.Record = rows[0]
			got = got.Exported()
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s as type %q:\ngot  %+v, %v\nwant %+v", tt.row, kind, got, err, want)
			}
		}
	}
}

func TestSchemaWithNamedFields(t *testing.T) {
	for _, tt := range []struct {
		d    job.Dataset
		row  string
		want Example
	}{
		{
			job.Dataset{Type: TypePromptCompletion, Input: []string{"q"}, Output: "a", Template: job.NoTemplate}, `{"q":"x","a":"y"}`,
			Example{Type: TypePromptCompletion, Prompt: "x", Completion: "y"},
		},
		{
			job.Dataset{Type: TypeSeq2Seq, Input: []string{"translation.en"}, Output: "translation.de"},
			`{"translation":{"en":"x","de":"y"}}`,
			Example{Type: TypeSeq2Seq, Prompt: "x", Completion: "y"},
		},
		{
			job.Dataset{Type: TypeSeq2Seq, Input: []string{"a.b"}, Output: "c"}, `{"a.b":"x","c":"y"}`,
			Example{Type: TypeSeq2Seq, Prompt: "x", Completion: "y"},
		},
		{
			job.Dataset{Type: "seq2seq", Input: []string{"text"}}, `{"text":"x","target":"y"}`,
			Example{Type: TypeSeq2Seq, Prompt: "x", Completion: "y"},
		},
		{
			job.Dataset{FieldMessages: "turns", FieldRole: "who", FieldContent: "says"},
			`{"turns":[{"who":"user","says":"x"},{"who":"bot","says":"y"}]}`,
			Example{Type: TypeMessages, Messages: []chat.Message{{Role: "user", Content: "x"}, {Role: "assistant", Content: "y"}}},
		},
		{
			job.Dataset{Type: TypeClassification, Input: []string{"body"}, Output: "target"}, `{"body":"x","target":"good"}`,
			Example{Type: TypeClassification, Text: "x", Label: "good"},
		},
		{
			job.Dataset{Input: []string{"sentence1"}}, `{"sentence1":"x","sentence2":"y","label":1}`,
			Example{Type: TypeClassification, Text: "x", Label: "1"},
		},
		{
			job.Dataset{Input: []string{"text", "title"}, Template: job.NoTemplate}, `{"text":"x","title":"y","label":0.5}`,
			Example{Type: TypeRegression, Text: "x", Text2: "y", Value: 0.5},
		},
		{job.Dataset{Input: []string{"body"}}, `{"body":"x","label":null}`, Example{Type: TypeText, Text: "x"}},
		{
			job.Dataset{Type: "classification", Output: "v"}, `{"text":"x","v":"1.5"}`,
			Example{Type: TypeClassification, Text: "x", Label: "1.5"},
		},
	} {
		if tt.want.Type == TypeText {
			tt.d.Type = TypeText
		}

		rows := RowsFrom(t, tt.row)
		s, err := read(tt.d, rows)
		if err != nil {
			t.Errorf("%s: %v", tt.row, err)
			continue
		}

		got, err := s.Example(rows[0])
		got = got.Exported()
		tt.want.From = "x.jsonl:1"
		tt.want.Record = rows[0]
		if err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: got %+v, %v; want %+v", tt.row, got, err, tt.want)
		}
	}
}

func TestSchemaErrors(t *testing.T) {
	for _, tt := range []struct {
		d    job.Dataset
		rows []string
		want string
	}{
		{job.Dataset{}, []string{`{}`}, "no column has texts"},
		{job.Dataset{}, []string{`{"a":1,"b":2}`}, "no column has texts"},
		{job.Dataset{}, []string{`{"segments":[]}`}, `records with the field "segments" are not supported (segments with separate masks)`},
		{job.Dataset{}, []string{`{"segments":[1],"labels":[1]}`}, `"segments" are not supported (segments with`},
		{job.Dataset{}, []string{`{"prompt":"a","chosen":"b"}`}, `"chosen" are not supported (a preference also needs`},
		{
			job.Dataset{}, []string{`{"messages":[{"role":"user","content":"x"}],"prompt":"a","completion":"b"}`},
			`may be of type prompt_completion or messages`,
		},
		{
			job.Dataset{},
			[]string{`{"prompt":"a","completion":"b"}`, `{"prompt":"a","completion":"b"}`, `{"messages":[{"role":"user","content":"x"}]}`},
			`records of several types: prompt_completion at x.jsonl:1, messages at x.jsonl:3; expected one type per dataset`,
		},
		{job.Dataset{Type: "input_output"}, []string{`{"text":"a"}`}, `type "input_output" is not supported (segments`},
		{job.Dataset{Type: "pygmalion"}, []string{`{"text":"a"}`}, `type "pygmalion" is not supported`},
		{
			job.Dataset{Type: "alpacca"}, []string{`{"text":"a"}`},
			`type "alpacca" is unknown: expected one of text (completion), prompt_completion, alpaca, instruction, preference`,
		},
		{
			job.Dataset{Type: "alpaca"}, []string{`{"text":"a"}`},
			`no field "instruction", which type alpaca needs; the fields are "text" (input sets another name)`,
		},
		{
			job.Dataset{Type: "sharegpt"}, []string{`{"conversations":[{"role":"user","content":"x"}]}`},
			`no field "from", which type sharegpt needs; the fields are "role", "content" (message_field_role sets another name)`,
		},
		{
			job.Dataset{Type: "text", FieldSystem: "p"}, []string{`{"text":"a","p":"b"}`},
			"field_system: type text does not use it, only input",
		},
		{
			job.Dataset{Input: []string{"promt"}}, []string{`{"a":1,"zzzzzzzz":2,"prompt":"x"}`},
			`input: no column "promt"; the columns are "prompt", "a", "zzzzzzzz"`,
		},
		{job.Dataset{Input: []string{"t.en"}, Output: "t.fr"}, []string{`{"t":{"en":"x","de":"y"}}`}, `output: no column "t.fr"`},
	} {
		_, err := read(tt.d, RowsFrom(t, tt.rows...))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.80q: err = %v; want %q", tt.rows, err, tt.want)
		}
	}
}

// Each error names the line, the field and what would be right.
func TestBadRows(t *testing.T) {
	chat := func(turns string) string { return `{"messages":[` + turns + `]}` }
	for _, tt := range []struct{ kind, good, bad, want string }{
		{
			"", `{"prompt":"a","completion":"b"}`, `{"prompt":"a"}`,
			`no field "completion", which type prompt_completion needs; the fields are "prompt"`,
		},
		{"", `{"prompt":"a","completion":"b"}`, `{"text":"a"}`, `no field "prompt"`},
		{"", `{"prompt":"a","completion":"b"}`, `{"prompt":null,"completion":"b"}`, `field "prompt" is null, expected a string`},
		{"", `{"prompt":"a","completion":"b"}`, `{"prompt":3,"completion":"b"}`, `field "prompt" is the number 3, expected a string`},
		{
			"", `{"prompt":"a","completion":"b"}`, `{"prompt":"a","completion":["b"]}`,
			`field "prompt" is a string, but the other one is a list`,
		},
		{"", `{"prompt":"a","completion":"b"}`, `{"prompt":"a","completion":""}`, `field "completion" is empty: expected text`},
		{"", `{"text":"a"}`, `{"text":{}}`, `field "text" is an object`},
		{"", `{"text":"a"}`, `{"text":true}`, `field "text" is the boolean true`},
		{"", `{"instruction":"a","output":"b"}`, `{"instruction":"a","output":""}`, `field "output" is empty`},
		{"", `{"instruction":"a","output":"b","input":"c"}`, `{"instruction":"a","output":"b","input":7}`, `field "input" is the number 7`},
		{"", `{"instruction":"a","output":"b"}`, `{"instruction":"a","output":"b","history":[["q","a"]]}`, `"history" has earlier turns`},
		{"", chat(`{"role":"user","content":"x"}`), `{"messages":"hi"}`, `field "messages" is a string, expected a list of messages`},
		{"", chat(`{"role":"user","content":"x"}`), chat(``), `field "messages" is empty`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user","content":"x"}`), `no assistant message`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"assistant","content":""}`), `no assistant message`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`3`), `message 1: the number 3, expected an object`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"content":"x"}`), `message 1: no field "role"; the fields are "content"`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":1,"content":"x"}`), `message 1: field "role" is the number 1`},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"critic","content":"x"}`),
			`message 1: field "role" is "critic", expected one of assistant,`,
		},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user"}`), `message 1: no field "content"; the fields are "role"`},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user","content":null}`), `"content" is null, expected the user's text`},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user","content":7}`),
			`field "content" is the number 7, expected a string or a list of parts`,
		},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user","content":[{"type":"image_url"}]}`),
			`message 1: field "content", part 1 is of type "image_url", expected text`,
		},
		{"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"user","content":[{"type":"text"}]}`), `part 1 has no text`},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"assistant","content":"x","weight":0}`),
			"no assistant message with text to train on",
		},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"assistant","content":"x","weight":0.5}`),
			`field "weight": 0.5; expected true or false, or 1 or 0`,
		},
		{
			"", chat(`{"role":"user","content":"x"}`), chat(`{"role":"assistant","content":"x","loss_mask":1}`),
			`field "loss_mask": it may say what to train on`,
		},
		{
			"", `{"messages":[{"role":"user","content":"x"}],"system":"s"}`,
			`{"messages":[{"role":"system","content":"x"},{"role":"assistant","content":"x"}],"system":"s"}`,
			`the first message is a system message too`,
		},
		{"", `{"text":"a","label":1}`, `{"text":"a"}`, `no field "label"`},
		{"", `{"text":"a","label":1}`, `{"text":"","label":1}`, `field "text" is empty`},
		{"", `{"text":"a","label":1}`, `{"text":"a","label":null}`, `field "label" is null, expected the name or the number of a class`},
		{"", `{"text":"a","label":1}`, `{"text":"a","label":""}`, `field "label" is empty`},
		{"", `{"text":"a","label":1}`, `{"text":"a","label":[1,2]}`, `field "label" is a list`},
		{"", `{"text":"a","label":1}`, `{"text":"a","label":0.5}`, `field "label" is 0.5, a fraction`},
		{"", `{"text":"a","text2":"b","label":1}`, `{"text":"a","label":1}`, `no field "text2"`},
		{"", `{"text":"a","score":1.5}`, `{"text":"a","score":"high"}`, `field "score" is "high", expected a number`},
		{"", `{"text":"a","score":1.5}`, `{"text":"a","score":"NaN"}`, `field "score" is NaN, expected a number`},
		{"", `{"text":"a","score":1.5}`, `{"text":"a","score":1e300}`, `field "score" is 1e300, expected a number`},
		{"", `{"text":"a","score":1.5}`, `{"text":"a","score":true}`, `field "score" is the boolean true, expected a number`},
		{"", `{"source":"a","target":"b"}`, `{"source":"a","target":""}`, `field "target" is empty`},
		{"", `{"source":"a","target":"b"}`, `{"source":"","target":"b"}`, `field "source" is empty`},
	} {
		rows := RowsFrom(t, tt.good, tt.bad)
		s, err := read(job.Dataset{Type: tt.kind}, rows[:1])
		if err != nil {
			t.Errorf("%s: %v", tt.good, err)
			continue
		}

		_, err = s.Example(rows[1])
		var bad *records.Error
		if !errors.As(err, &bad) || !strings.Contains(err.Error(), tt.want) || !strings.HasPrefix(err.Error(), "x.jsonl:2: ") {
			t.Errorf("%s: err = %v; want %q and the line", tt.bad, err, tt.want)
		}
	}
}

func FuzzSchema(f *testing.F) {
	for _, text := range []string{
		`{"text":"a"}`, `{"prompt":"a","completion":"b"}`, `{"instruction":"a","output":"b","history":[[]]}`,
		`{"messages":[{"role":"assistant","content":[{"type":"text","text":"x"}]}],"system":"s"}`,
		`{"conversations":[{"from":"gpt","value":null}]}`, `{"text":"a","label":1e400}`, `{"a":{"b":{"c":1}}}`,
		`{"source":"a","target":"b"}`,
	} {
		f.Add(text, text, "", "a.b.c")
		f.Add(text, `{}`, "messages", "")
	}

	f.Fuzz(func(t *testing.T, first, second, kind, field string) {
		var rows []records.Record
		for _, text := range []string{first, second} {
			fields, err := records.ParseObject([]byte(text))
			if err != nil {
				return
			}
			rows = append(rows, records.Record{Fields: fields, From: "x"})
		}

		d := job.Dataset{Type: kind}
		if field != "" {
			d.Input = []string{field}
			d.Template = job.NoTemplate
		}
		s, err := read(d, rows)
		if err != nil {
			return
		}

		for _, r := range rows {
			x, err := s.Example(r)
			var bad *records.Error
			if err != nil && !errors.As(err, &bad) {
				t.Errorf("%v is not a bad row", err)
			}
			if err == nil && x.Text == "" && x.Completion == "" && len(x.Messages) == 0 {
				t.Errorf("%v: nothing to learn in %+v", r.Fields, x)
			}
		}
	})
}
