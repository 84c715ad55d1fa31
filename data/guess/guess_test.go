package guess

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// csvOf returns a table with a header, and a line for each of n records.
func csvOf(header string, n int, line func(i int) string) string {
	lines := []string{header}
	for i := range n {
		lines = append(lines, line(i))
	}
	return strings.Join(lines, "\n") + "\n"
}

func TestKinds(t *testing.T) {
	cycle := func(cells ...string) func(int) string { return func(i int) string { return cells[i%len(cells)] } }
	mostlyLetters := func(i int) string {
		if i%25 == 0 {
			return "[1, 2, 3]"
		}
		return "[A, B, C]"
	}
	lastIsDecimal := func(i int) string {
		if i == 1099 {
			return "2.5"
		}
		return fmt.Sprint(i % 3)
	}

	for _, tt := range []struct {
		name string
		cell func(int) string
		want Kind
	}{
		{"x", cycle("NA", ""), Empty},
		{"x", cycle("yes", "no", "NA"), Class},
		{"x", cycle("1.0", "2.0", "5.0"), Class},
		{"x", cycle("1.1", "1.10", "2.1"), Class},
		{"x", cycle("Food, Drink", "Arts, Crafts", "Sports"), Class},
		{"x", cycle("food, drink", "food", "drink, sports", "sports"), Labels},
		{"x", cycle("food drink", "food", "drink", "sports"), Labels},
		{"x", cycle("very good", "good", "very bad", "bad"), Class},
		{"x", cycle("['A', 'B']"), Constant},
		{"choices_label", mostlyLetters, List},
		{"x", cycle("$5", "$7"), Number},
		{"x", cycle("199000", "299000", "399000"), Number},
		{"category", cycle("1000", "2000", "3000"), Class},
		{"x", cycle("1000", "1500", "2000", "8000", "unknown"), Number},
		{"x", cycle("1", "2", "3", "4", "other"), Class},
		{"x", cycle("['a', 'b']", "['a']", "[]"), Labels},
		{"x", func(i int) string { return fmt.Sprintf("%d,5", i) }, Number},
		{"x", cycle("1", "2", "3", "4", "20", "27", "8", "8,20", "1,2", "2,3", "4,27"), Labels},
		{"x", cycle("0", "7", "14", "21", "3", "0,2", "7,10", "7,11", "14,16"), Labels},
		{"x", cycle("10", "17", "14", "21", "30", "10,2", "17,1", "17,75", "14,6"), Number},
		{"labels", cycle("27", "3", "14", "2", "8,20", "3,10"), Labels},
		{"labels", cycle("1", "2", "3", "4", "3,5", "4,25"), Number},
		{"x", cycle("1,2,3", "2,3", "3", "1"), Labels},
		{"x", cycle("1", "2", "3", "1|2"), Labels},
		{"x", cycle("1", "2", "3", "4", "5", "3,5", "4,5"), Number},
		{"x", cycle("1", "2", "3", "4", "5", "6", "1,2", "2,3", "3,3", "1,4", "1,5"), Number},
		{"x", cycle("200", "300", "400", "500", "600", "1,200", "1,300", "2,400", "2,500"), Number},
		{"x", lastIsDecimal, Number},
		{"x", func(i int) string { return fmt.Sprint(i + 1) }, ID},
		{"price", func(i int) string { return fmt.Sprint(i + 1) }, Number},
		{"x", func(i int) string { return fmt.Sprintf("u%d@example.com", i) }, ID},
		{"x", cycle("31/01/2024", "01/02/2024 10:30"), Date},
		{"year", cycle("1999", "2004"), Date},
		{"x", func(i int) string {
			return fmt.Sprint("这家餐厅的菜很好吃，服务也非常周到，下次还会再来", i)
		}, LongText},
	} {
		all := recordsOf(t, "t.csv", csvOf("other,"+tt.name, 1100, func(i int) string { return fmt.Sprintf(`%d,"%s"`, i, tt.cell(i)) }))
		if got := columnsOf(all)[1].Kind; got != tt.want {
			t.Errorf("%s with %q, %q, ...: %s, want %s", tt.name, tt.cell(0), tt.cell(1), got, tt.want)
		}
	}
}

func TestTheRecipeDecides(t *testing.T) {
	all := madeUp(t, "question:short context:long answer:long topic:class3 price:price day:date", 60, 1)
	for _, tt := range []struct {
		d        job.Dataset
		o        Options
		want     string
		template job.Template
	}{
		{job.Dataset{}, Options{}, "prompt_completion question,context -> answer", "question: {question}\ncontext: {context}\nanswer:"},
		{job.Dataset{}, Options{Base: tasks.Encoder}, "ask", ""},
		{job.Dataset{}, Options{Base: tasks.Encoder, Baseline: "price"}, "classification question,context -> topic", ""},
		{job.Dataset{}, Options{Task: tasks.Regression, RecordType: schema.TypeRegression}, "regression question,context -> price", ""},
		{job.Dataset{Type: "classification"}, Options{}, "classification question,context -> topic", ""},
		{
			job.Dataset{Output: "topic"}, Options{Base: tasks.EncoderDecoder}, "seq2seq question,context -> topic",
			"question: {question}\ncontext: {context}",
		},
		{
			job.Dataset{Input: []string{"context", "price"}, Output: "topic"}, Options{}, "classification context,price -> topic",
			"context: {context}\nprice: {price}",
		},
		{job.Dataset{Template: "Q: {question}\nA:"}, Options{Base: tasks.ChatModel}, "instruction question -> answer", "Q: {question}\nA:"},
		{job.Dataset{Input: []string{"answer"}, Output: "price"}, Options{}, "regression answer -> price", ""},
		{
			job.Dataset{Input: []string{"question"}, Output: "answer", Template: job.NoTemplate}, Options{},
			"prompt_completion question -> answer", job.NoTemplate,
		},
		{
			job.Dataset{Output: "answer"}, Options{Base: tasks.Encoder},
			`output: "answer" is long text with 60 different values, and the base model is an encoder`, "",
		},
		{job.Dataset{Template: "{question} {answer}"}, Options{}, "template: it formats only the input; remove {answer}", ""},
		{job.Dataset{Output: "answr"}, Options{}, `output: no column "answr"; the columns are "answer"`, ""},
		{job.Dataset{}, Options{SplitBy: "date"}, `split_by: no column "date"`, ""},
	} {
		r, err := Read(tt.d, all, tt.o)
		if got := summary(r, err); !strings.HasPrefix(got, tt.want) || (err == nil && r.Dataset.Template != tt.template) {
			t.Errorf("%+v %+v: %s with template %q; want %s with %q", Keys(tt.d), tt.o, got, r.Dataset.Template, tt.want, tt.template)
		}
	}
}

func TestColumnThatGivesTheAnswerAway(t *testing.T) {
	all := recordsOf(t, "t.csv", csvOf("text,subject,code,shop,label", 60, func(i int) string {
		label := []string{"billing", "delivery", "returns"}[i%3]
		return fmt.Sprintf("mail number %d,Ticket %d: %s,%d,%d,%s", i, i, label, i%6, i%2, label)
	}))

	r, err := Read(job.Dataset{}, all, Options{})
	want := `  "text"     short text        input
  "subject"  short text        input; gives the answer away
  "code"     class (6 values)  not used; gives the answer away
  "shop"     class (2 values)  not used
  "label"    class (3 values)  output`
	if got := Table(r.Columns); err != nil || got != want || len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], `"subject"`) {
		t.Errorf("%v, warnings %q, table:\n%s\nwant one about the subject, and:\n%s", err, r.Warnings, got, want)
	}
}

func TestLeaksInUntidyData(t *testing.T) {
	all := recordsOf(t, "t.csv", csvOf("text,code,remark,label", 230, func(i int) string {
		switch {
		case i == 0:
			return "a mislabeled mail,0,,returns"
		case i >= 200:
			return fmt.Sprintf("mail number %d,,skipped for reason %[1]d,", i)
		}
		return fmt.Sprintf("mail number %d,%d,,%s", i, i%6, []string{"billing", "delivery", "returns"}[i%3])
	}))

	r, err := Read(job.Dataset{Input: []string{"text"}, Output: "label"}, all, Options{})
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range r.Columns {
		want := c.Name == "code"
		if got := c.Note == "gives the answer away"; got != want {
			t.Errorf("column %s leaks: %v, want %v", c.Name, got, want)
		}
	}
}

func TestDayAndMonthHaveOneOrderInAColumn(t *testing.T) {
	for cells, want := range map[string]string{"01/02/2024\n03/04/2024": "January", "01/02/2024\n13/04/2024": "February"} {
		c := columnsOf(recordsOf(t, "t.csv", "day\n"+cells))[0]
		if got, _ := c.Time("01/02/2024"); got.Month().String() != want {
			t.Errorf("among %q the first is in %s, want %s", cells, got.Month(), want)
		}
	}
}

func TestSerializedConversationsAreNotTakenForText(t *testing.T) {
	all := recordsOf(t, "t.csv", csvOf("messages", 60, func(i int) string {
		return fmt.Sprintf(`"[{'role': 'user', 'content': 'Say %d.'}, {'role': 'assistant', 'content': '%[1]d'}]"`, i)
	}))

	if _, err := Read(job.Dataset{}, all, Options{Base: tasks.ChatModel}); err == nil || !strings.Contains(err.Error(), "to_json") {
		t.Errorf("got %v, want an error that says how to save conversations", err)
	}
	if _, err := Read(job.Dataset{Type: schema.TypeText}, all, Options{Base: tasks.ChatModel}); err != nil {
		t.Errorf("with an explicit type: %v", err)
	}
}

func TestMetadataAsTheOutputGetsAWarning(t *testing.T) {
	for column, value := range map[string]string{"from": "user%d@example.com", "author": "writer%d"} {
		all := recordsOf(t, "t.csv", csvOf("body,"+column, 60, func(i int) string {
			return fmt.Sprintf("this is what the mail number %d says,"+value, i, i%3)
		}))

		for output, want := range map[string]bool{"": true, column: false} {
			r, err := Read(job.Dataset{Output: output}, all, Options{Base: tasks.Encoder})
			if got := strings.Join(r.Warnings, "; "); err != nil || strings.Contains(got, "does not look like a label") != want {
				t.Errorf("%s with the output %q: %v, warnings %q", column, output, err, got)
			}
		}
	}
}

func TestDoubts(t *testing.T) {
	for layout, want := range map[string]string{
		"text:long label:int2":                                "",
		"text:long label:int2 third:letters":                  "",
		"text:long label:int2 notes:messages":                 `the nested lists in ["notes"] are not used`,
		"sentence1:long sentence2:long label:stars":           "to predict them as numbers, set type: regression",
		"sentence1:long sentence2:long label:int2":            "",
		"text:long score:stars":                               "to predict them as numbers, set type: regression",
		"question:long best_answer:long topic:class3":         `the texts in ["best_answer"] are not used`,
		"name:short author:name description:long price:price": `the texts in ["name"] are not used`,
		"text:long reason:long label:int2":                    `the texts in ["reason"] are not used`,
		"anchor:class14 text:prompts score:float":             "have the same input as another, but a different output",
	} {
		r, err := Read(job.Dataset{}, madeUp(t, layout, 100, 1), Options{Base: tasks.Encoder})
		if got := strings.Join(r.Warnings, "; "); err != nil || !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: %v, warnings %q; want %q", layout, err, got, want)
		}
	}
}

func TestNearlyEmptyColumnIsNoOutput(t *testing.T) {
	table := func(header string) []records.Record {
		return recordsOf(t, "t.csv", csvOf(header, 200, func(i int) string {
			return fmt.Sprintf("this is what the guest number %d has said,%s,%s", i, className(i%3), map[int]string{0: "a", 1: "b"}[i%50])
		}))
	}

	if got := summary(Read(job.Dataset{}, table("text,mood,mood_gold"), Options{})); got != "classification text -> mood" {
		t.Errorf("%s, want the full column as the output", got)
	}

	all := table("text,author,label")
	if got := summary(Read(job.Dataset{}, all, Options{})); !strings.Contains(got, `"label" has a value in only 8 of 200 records`) {
		t.Errorf("%s, want an error about the label", got)
	}

	r, err := Read(job.Dataset{}, all, Options{Base: tasks.Encoder})
	if got := strings.Join(r.Warnings, "; "); err != nil || !strings.Contains(got, "to train on these, set output: label") {
		t.Errorf("%v, warnings %q; want one about the label", err, got)
	}

	if got := summary(Read(job.Dataset{Output: "label"}, all, Options{})); got != "classification text -> label" {
		t.Errorf("%s, want the output that is named", got)
	}
}

func TestDashAsAClassIsDoubted(t *testing.T) {
	for labels, want := range map[string]int{"yes no -": 1, "yes no ?": 1, "+ 0 -": 0} {
		all := recordsOf(t, "t.csv", csvOf("text,label", 30, func(i int) string {
			return fmt.Sprintf("this is what guest %d has said,%s", i+1, strings.Fields(labels)[i%3])
		}))
		if r, err := Read(job.Dataset{}, all, Options{}); err != nil || len(r.Warnings) != want {
			t.Errorf("%s: %v, warnings %q; want %d", labels, err, r.Warnings, want)
		}
	}
}

func TestSystemPromptInTheUsersMessageIsDoubted(t *testing.T) {
	all := madeUp(t, "system_prompt:prompts question:long response:long", 60, 1)
	o := Options{Base: tasks.ChatModel}
	r, err := Read(job.Dataset{}, all, o)
	if err != nil || !strings.Contains(fmt.Sprint(r.Warnings), "set input: question and field_system: system_prompt") {
		t.Errorf("%v, warnings %q; want the keys for a system message", err, r.Warnings)
	}

	if r, err = Read(job.Dataset{Input: []string{"question"}, FieldSystem: "system_prompt"}, all, o); err != nil || len(r.Warnings) > 0 {
		t.Fatalf("with these keys: %v, warnings %q", err, r.Warnings)
	}

	f := job.InputFormat{Dataset: new(r.Schema.Dataset(r.Dataset)), Template: job.InstructionPrompt}
	if _, messages := (schema.Input{Text: "why", Record: all[0]}).Prompt(f); messages[0].Role != "system" {
		t.Errorf("a new record gives %v, want its system message first", messages)
	}
}

func TestAlpacaPromptForAChatModelIsDoubted(t *testing.T) {
	all := madeUp(t, "instruction:long output:long", 20, 1)
	for base, want := range map[tasks.Base]int{tasks.Decoder: 0, tasks.ChatModel: 1} {
		if r, err := Read(job.Dataset{Type: schema.TypeAlpaca}, all, Options{Base: base}); err != nil || len(r.Warnings) != want {
			t.Errorf("base %d: %v, warnings %q; want %d", base, err, r.Warnings, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(`{"question":"a b","answer":"c d"}`, `{"question":"e","answer":["f"],"day":"1/2/2024"}`, uint8(0))
	f.Add(`{"{":"a b","answer":"c d"}`, `{"":1,"tokens":["a"],"tags":[1]}`, uint8(0))
	f.Add(`{"text":"a","label":"x|y","m":{"n":1}}`, `{"text":"b","label":"x","m":2}`, uint8(2))
	f.Fuzz(func(t *testing.T, first, second string, base uint8) {
		var all []records.Record
		for _, text := range []string{first, second, first} {
			fields, err := records.ParseObject([]byte(text))
			if err != nil {
				return
			}
			all = append(all, records.Record{Fields: fields})
		}

		r, err := Read(job.Dataset{}, all, Options{Base: tasks.Base(base % 4)})
		if err != nil {
			return
		}

		_, _ = r.Schema.Example(all[1]) // A bad record may give an error, but must not panic.
		if !slices.ContainsFunc(r.Columns, hasRole(Input)) {
			t.Errorf("no column is the input:\n%s", Table(r.Columns))
		}
	})
}

func TestAnswersThatAreToolCalls(t *testing.T) {
	for _, layout := range []string{
		`{"query": "Ring it.", "answers": %q, "tools": %q}`,
		`{"query": "Ring it.", "answers": %s, "tools": %s}`,
	} {
		all := recordsOf(t, "t.jsonl", fmt.Sprintf(layout, `[{"name": "ring", "arguments": {"times": 2}}]`, `[{"name": "ring"}]`))

		r, err := Read(job.Dataset{}, all, Options{Base: tasks.ChatModel})
		if err != nil {
			t.Fatal(err)
		}

		x, err := r.Schema.Example(all[0])
		if err != nil || len(x.Tools) != 1 || x.Given() != "Ring it." || x.Messages[1].Text() != `ring({"times":2})` {
			t.Errorf("%s: %+v, %v", layout, x, err)
		}
	}
}

func TestAHalfEmptyColumnOfScoresIsNamed(t *testing.T) {
	all := recordsOf(t, "t.csv", csvOf("column1,column2,column3", 100, func(i int) string {
		score := []string{"", fmt.Sprintf("%.2f", float64(i)/20)}[i%2]
		return fmt.Sprintf("%s,this is what guest %d has said,and that is what host %[2]d has answered", score, i)
	}))

	if got := summary(Read(job.Dataset{}, all, Options{Base: tasks.Encoder})); !strings.Contains(got, `"column1" has a value in only 50`) {
		t.Error(got)
	}
}

func columnsOf(all []records.Record) columns {
	list, _ := profile(all)
	return list
}

func TestADecoderSeesWhereASourceEnds(t *testing.T) {
	all := madeUp(t, "source:long target:long", 60, 1)
	advised := func(typ string) job.Dataset {
		return job.Dataset{Type: typ, Input: []string{"source"}, Output: "target"}
	}

	for _, tt := range []struct {
		d             job.Dataset
		base          tasks.Base
		want, warning string
	}{
		{job.Dataset{}, tasks.EncoderDecoder, schema.TypeSeq2Seq, ""},
		{job.Dataset{}, tasks.ChatModel, schema.TypeInstruction, ""},
		{job.Dataset{}, tasks.Decoder, schema.TypeSeq2Seq, "set type: prompt_completion, input: source and output: target"},
		{job.Dataset{Type: schema.TypeSeq2Seq}, tasks.ChatModel, schema.TypeSeq2Seq, "set type: instruction, input: source and"},
		{advised(schema.TypeInstruction), tasks.ChatModel, schema.TypeInstruction, ""},
		{advised(schema.TypePromptCompletion), tasks.Decoder, schema.TypePromptCompletion, ""},
	} {
		r, err := Read(tt.d, all, Options{Base: tt.base})
		warnings := strings.Join(r.Warnings, "\n")
		warnsAsWanted := strings.Contains(warnings, tt.warning) && (warnings == "") == (tt.warning == "")
		if err != nil || r.Dataset.Type != tt.want || !warnsAsWanted {
			t.Errorf("%+v: type %s, warnings %q, error %v", tt, r.Dataset.Type, warnings, err)
		}

		if tt.want == schema.TypePromptCompletion && !strings.HasSuffix(string(r.Dataset.Template), "target:") {
			t.Errorf("the template %q does not announce the target", r.Dataset.Template)
		}
	}
}
