package data

import (
	"fmt"
	"strings"
	"testing"

	"carillon/shard"
)

// markedRows returns the rows of a file's records with brackets around the tokens that have a loss, or else the error.
func markedRows(t *testing.T, tokenizer, records string, changes ...string) string {
	t.Helper()

	tok := fixture(t, tokenizer)
	r := must(recipeFor(t, "x.jsonl", records).With(append(changes, "val_set_size=0")...))
	c, spec, err := planned(t, r, Model{Tokenizer: tok, ContextLength: 512}, false)
	if err != nil {
		return "error: " + err.Error()
	}
	rows, _, err := rowsOf(t, c, spec, tok, 0)
	if err != nil {
		return "error: " + err.Error()
	}

	var texts []string
	for _, row := range rows {
		text := ""
		for _, span := range spansOf(tok, row.Tokens, func(i int) bool { return row.Labels == nil || row.Labels[i] != shard.Ignore }) {
			if span.Trained {
				span.Text = "⟦" + span.Text + "⟧"
			}
			text += span.Text
		}
		texts = append(texts, strings.ReplaceAll(text, "⟧⟦", ""))
	}
	return strings.Join(texts, " | ")
}

// checkTrained compares the result of markedRows with all of the wanted text, or with a part of the wanted error.
func checkTrained(t *testing.T, got, want string) {
	t.Helper()

	wantedError, isError := strings.CutPrefix(want, "error: ")
	if got != want && (!isError || !strings.HasPrefix(got, "error: ") || !strings.Contains(got, wantedError)) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// plainTemplate trims each content, as many templates do, and has no system role.
const plainTemplate = `{% for m in messages %}{% if m.role == 'system' %}{{ raise_exception('no system') }}{% endif %}` +
	`{{ m.role[0] }}:<|im_start|>{{ m.content | trim }}<|im_end|>{% endfor %}{% if add_generation_prompt %}a:<|im_start|>{% endif %}`

func TestTheMarksOfMessagesAndPartsAreHonoredOrRefused(t *testing.T) {
	part := func(text, more string) string { return fmt.Sprintf(`{"type": "text", "text": %q%s}`, text, more) }
	says := func(role, content, more string) string {
		return fmt.Sprintf(`{"role": %q, "content": %s%s}`, role, content, more)
	}
	list := func(items ...string) string { return "[" + strings.Join(items, ", ") + "]" }
	talk := func(messages ...string) string { return `{"messages": ` + list(messages...) + "}" }

	const no, yes = `, "train": false`, `, "train": true`
	ask := says("user", `"Q"`, "")
	four := says("assistant", `"four"`, "")
	answer := func(parts ...string) string { return talk(ask, says("assistant", list(parts...), "")) }
	wrong := list(part("five", no), part(" four", ""))

	for name, tt := range map[string]struct{ record, change, want string }{
		"a part": {record: answer(part("five", no), part(" four", yes)), want: "u:Q$a:five⟦ four$⟧"},
		"a part's weight": {
			record: answer(part("five", `, "weight": 0.0`), part(" four", `, "weight": 1`)),
			want:   "u:Q$a:five⟦ four$⟧",
		},
		"the last part":          {record: answer(part("four", ""), part(" five", no)), want: "u:Q$a:⟦four⟧ five⟦$⟧"},
		"a null flag":            {record: answer(part("four", `, "train": null, "mask": null`)), want: "u:Q$a:⟦four$⟧"},
		"a token in two parts":   {record: answer(part("of t", no), part("he end", "")), want: "u:Q$a:of the⟦ end$⟧"},
		"the reverse":            {record: answer(part("of th", ""), part("e", no)), want: "u:Q$a:⟦of⟧ the⟦$⟧"},
		"trimmed parts":          {record: answer(part("\n five", no), part(" four\n", "")), want: "u:Q$a:five⟦ four$⟧"},
		"a text in the end mark": {record: answer(part("im", no), part("_", "")), want: "u:Q$a:im⟦_$⟧"},
		"all parts": {
			record: talk(ask, says("assistant", list(part("five", no)), ""), ask, four), want: "u:Q$a:five$u:Q$a:⟦four$⟧",
		},
		"an excluded message wins": {
			record: talk(ask, says("assistant", list(part("five", yes)), no), ask, four), want: "u:Q$a:five$u:Q$a:⟦four$⟧",
		},

		"a user's part":   {record: talk(says("user", list(part("say", ""), part(" it", yes)), ""), four), want: "u:say⟦ it$⟧a:⟦four$⟧"},
		"a user's flag":   {record: talk(says("user", `"Q"`, yes), four), want: "u:⟦Q$⟧a:⟦four$⟧"},
		"a user's weight": {record: talk(says("user", `"Q"`, `, "weight": 1`), four), want: "u:Q$a:⟦four$⟧"},
		"a user's detail": {
			record: talk(says("user", `"say it"`, `, "train_detail": [{"begin_offset": 3, "end_offset": 5, "train": true}]`), four),
			want:   "u:say⟦ it$⟧a:⟦four$⟧",
		},
		"roles_to_train": {
			record: talk(says("user", `"Q"`, yes), four), change: "datasets.0.roles_to_train=[assistant]", want: "u:Q$a:⟦four$⟧",
		},

		"an input's part": {
			record: talk(says("user", wrong, ""), four), change: "train_on_inputs=true", want: "⟦u:⟧five⟦ four$a:four$⟧",
		},
		"a message of a prompt": {
			record: `{"prompt": ` + list(says("user", `"Q"`, no)) + `, "completion": ` + list(four) + "}",
			change: "train_on_inputs=true", want: "⟦u:⟧Q$⟦a:four$⟧",
		},
		"a merged system message": {
			record: talk(says("system", `"S"`, no), ask, four), change: "train_on_inputs=true", want: "⟦u:⟧S\n\n⟦Q$a:four$⟧",
		},

		"a fraction": {record: answer(part("four", `, "weight": 0.5`)), want: `error: part 1: field "weight": 0.5`},
		"a flag in metadata": {
			record: talk(ask, says("assistant", `"five"`, `, "metadata": {"train": false}`)), want: `error: field "metadata.train"`,
		},
		"an unknown flag": {record: answer(part("four", `, "lossMask": 0`)), want: `error: part 1: field "lossMask": it may say`},
		"parts and detail": {
			record: talk(ask, says("assistant", wrong, `, "train_detail": []`)), want: `error: field "train_detail": the parts`,
		},
		"a part of the reasoning": {
			record: talk(ask, says("assistant", `"four"`, `, "reasoning_content": `+wrong)),
			want:   `error: field "reasoning_content", part 1 is excluded`,
		},
		"a call's flag": {
			record: talk(ask, says("assistant", `""`, `, "tool_calls": [{"name": "f", "weight": 0}]`)),
			want:   `error: field "weight" of a tool call`,
		},
		"a part of a preference": {
			record: `{"prompt": ` + list(ask) + `, "chosen": ` + list(says("assistant", wrong, "")) + `, "rejected": "five"}`,
			want:   `error: field "chosen": a field such as "train"`,
		},

		"an object": {
			record: talk(ask, says("assistant", `{"é": [1.0, null], "a": "<"}`, "")),
			want:   `u:Q$a:⟦{"é": [1.0, null], "a": "<"}$⟧`,
		},
		"a list":  {record: answer(`{"type": "city", "text": "Rome"}`), want: `u:Q$a:⟦[{"type": "city", "text": "Rome"}]$⟧`},
		"strings": {record: answer(`"a"`, `"b"`), want: `u:Q$a:⟦ab$⟧`},
		"numbers": {record: answer("1", "2"), want: `u:Q$a:⟦[1, 2]$⟧`},
		"one excluded part": {
			record: talk(ask, says("assistant", `{"type": "output_text", "text": "five", "train": false}`, ""), ask, four),
			want:   "u:Q$a:five$u:Q$a:⟦four$⟧",
		},
		"one part without a type": {record: talk(ask, says("assistant", `{"text": "five", "train": false}`, "")), want: "error: part 1"},
		"one part with a scale": {
			record: talk(ask, says("assistant", part("five", `, "loss_scale": 0`), "")), want: `error: part 1: field "loss_scale"`,
		},
		"one image": {
			record: talk(ask, says("assistant", `{"type": "image_url", "image_url": "x"}`, "")), want: "error: expected text",
		},
		"a text as data": {record: talk(ask, says("assistant", `{"text": "a"}`, "")), want: `u:Q$a:⟦{"text": "a"}$⟧`},
		"one part":       {record: talk(ask, says("assistant", part("four", ""), "")), want: "u:Q$a:⟦four$⟧"},
		"an object as an output": {
			record: `{"instruction": "Q", "output": {"é": [1.0, null], "a": "<"}}`, change: "datasets.0.type=instruction",
			want: `u:Q$a:⟦{"é": [1.0, null], "a": "<"}$⟧`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			changes := append(strings.Fields(tt.change), "chat_template="+file(t, "plain.jinja", plainTemplate))
			got := markedRows(t, "qwen2", tt.record, changes...)
			checkTrained(t, strings.NewReplacer("<|im_start|>", "", "<|im_end|>", "$").Replace(got), tt.want)
		})
	}
}

func TestARecordCannotHaveItsOwnWeight(t *testing.T) {
	const both = "a⟦b<|im_end|>⟧ | c⟦d<|im_end|>⟧"

	for _, tt := range []struct{ field, changes, want string }{
		{field: `"weight": 1.0`, want: both},
		{field: `"weight": null`, want: both},
		{field: `"train": true`, want: both},
		{field: `"train": "night express"`, want: both},
		{field: `"loss": 2.3`, want: both},
		{field: `"train": false`, want: `error: x.jsonl:2: field "train" is false, which excludes the record`},
		{field: `"train": false`, changes: "on_bad_row=skip", want: "a⟦b<|im_end|>⟧"},
		{field: `"weight": 0`, want: `error: field "weight" is 0, which excludes the record`},
		{field: `"ignore": true`, want: `error: field "ignore" is true, which excludes the record`},
		{field: `"weight": 2.5`, want: `error: field "weight" is 2.5, but a record cannot have a weight`},
		{field: `"train_turns": [0, 1]`, want: `error: field "train_turns" may say which parts`},
		{field: `"meta": {"loss_mask": [false, true]}`, want: `error: field "meta.loss_mask" may say which parts`},
		{field: `"train_on": "last"`, want: `error: field "train_on" may say which parts`},
		{field: `"loss_scale": "last_round"`, want: `error: field "loss_scale" may say which parts`},
		{field: `"mask": "Assistant"`, want: `error: field "mask" may say which parts`},
		{field: `"mask": "User"`, want: both},
		{field: `"doTrain": false`, want: `error: field "doTrain" is false`},
		{field: `"train_delay": 0`, want: both},
		{field: `"has_mask": false`, want: both},
		{field: `"loss_mask": [0, 1]`, want: `error: field "loss_mask" may say which parts`},
		{field: `"weight": 2.5`, changes: "datasets.0.remove_columns=weight", want: both},
		{field: `"weight": 2.5`, changes: "datasets.0.input=prompt", want: `error: field "weight" is 2.5`},
	} {
		records := `{"prompt": "a", "completion": "b"}` + "\n" + `{"prompt": "c", "completion": "d", ` + tt.field + "}"
		checkTrained(t, markedRows(t, "qwen2", records, strings.Fields(tt.changes)...), tt.want)
	}
}

// A resumed job, an evaluation and a fork read the data again, from the resolved spec.
func TestExcludedRecordsStayOutWhenTheDataIsReadAgain(t *testing.T) {
	records := `{"prompt": "a", "completion": "b", "weight": 1}` + "\n" + `{"prompt": "c", "completion": "d", "weight": 0}`
	r := must(recipeFor(t, "x.jsonl", records).With("on_bad_row=skip", "val_set_size=0"))

	_, spec, err := planned(t, r, Model{Tokenizer: fixture(t, "qwen2"), ContextLength: 512}, false)
	if err != nil {
		t.Fatal(err)
	}
	if n := must(Load(t.Context(), spec, nil)).Len(); n != 1 {
		t.Errorf("%d examples, want 1", n)
	}
}

func TestTheMarksOfTokenizedRecordsAreHonoredOrRefused(t *testing.T) {
	// This tokenizer pads with <|endoftext|> and ends a text with <|im_end|>. The ids 64 to 67 are the letters a to d.
	ids := strings.NewReplacer("PAD", "2000", "START", "2001", "END", "2002")
	texts := strings.NewReplacer("<|endoftext|>", "_", "<|im_start|>", "^", "<|im_end|>", "$")

	for _, tt := range []struct{ fields, want string }{
		{`[64, 65, 66], "loss_mask": [0, 0, 1.0]`, "ab⟦c⟧"},
		{`[64, 65, 66], "completion_mask": [false, true, true]`, "a⟦bc⟧"},
		{`[64, 65, 66], "assistant_masks": [1, 1, 0], "labels": [-100, 65, 66]`, "a⟦b⟧c"},
		{`[64, 65, 66], "labels": null, "loss_mask": null, "attention_mask": null, "weights": null`, "⟦abc⟧"},
		{`[64, 65, 66], "loss_mask": [0, 0.5, 1]`, `error: field "loss_mask" has 0.5 at index 1`},
		{`[64, 65, 66], "loss_mask": [0, 1]`, `error: field "loss_mask" has 2 values`},
		{`[64, 65, 66], "loss_mask": [0, 0, 0]`, "error: no token to train on"},
		{`[64, 65, 66], "answer_mask": [0, 1, 1]`, `error: field "answer_mask" is a list of numbers beside "input_ids"`},
		{`[64, 65, 66], "spans": [[1, 2]]`, `error: field "spans" is a list of numbers`},
		{`[64, 65, 66], "prompt_len": 2`, `error: field "prompt_len" may say where the loss starts`},
		{`[64, 65, 66], "id": 7, "answer": "[1]"`, "⟦abc⟧"},

		{`[64, 65, 66], "position_ids": [0, 1, 2], "seq_lengths": [3], "token_type_ids": [0, 0, 0]`, "⟦abc⟧"},
		{`[64, 65, 66, 67], "position_ids": [0, 1, 0, 1]`, `error: field "position_ids" does not count the tokens one by one`},
		{`[64, 65, 66, 67], "seq_lengths": [2, 2]`, `error: field "seq_lengths" divides the tokens`},
		{`[64, 65, 66, 67], "token_type_ids": [0, 0, 1, 1]`, `error: field "token_type_ids" divides the tokens`},
		{`[64, 65, 66, 67], "attention_mask": [1, 1, 2, 2]`, `error: field "attention_mask" has 2 at index 2`},

		{`[64, 65, 66], "labels": [65, 66, END]`, `error: field "labels" is shifted by one token`},
		{`[64, 65, 66], "labels": [-100, 66, -100]`, `error: field "labels" is shifted by one token`},
		{`[64, 65, 66], "labels": [64, 67, 66]`, `error: field "labels" has 67 at index 1, where "input_ids" has 65`},

		{`[64, 65, END, PAD, PAD]`, "⟦ab$⟧"},
		{`[64, 65, END, PAD], "labels": [-100, 65, END, PAD]`, "a⟦b$⟧"},
		{`[64, 65, END, END, END]`, "⟦ab$⟧"},
		{`[PAD, PAD, 64, 65, END], "loss_mask": [1, 1, 0, 1, 1]`, "a⟦b$⟧"},
		{`[END, END, START, 64, END]`, "⟦^a$⟧"},
		{`[64, 65, END, END], "attention_mask": [1, 1, 1, 1]`, "⟦ab$$⟧"},
		{`[64, 65, 65, 65]`, "⟦abbb⟧"},
		{`[64, 65, END, 0, 0]`, `error: token id 0 looks like padding, but has a loss: add the field "attention_mask"`},
		{`[END, END]`, "error: no token to train on"},
		{`[PAD, PAD]`, "error: no token to train on"},
	} {
		t.Run(tt.fields, func(t *testing.T) {
			checkTrained(t, texts.Replace(markedRows(t, "qwen2", `{"input_ids": `+ids.Replace(tt.fields)+"}")), tt.want)
		})
	}
}
