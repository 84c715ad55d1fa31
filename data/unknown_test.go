package data

import (
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
)

func TestUnknownTokensGetAWarning(t *testing.T) {
	class := func(text string) schema.Example {
		return schema.Example{Type: schema.TypeClassification, Text: text, Label: "a"}
	}
	const long = "the sun is in the sky and the sky is over the sea and the sea is under the sun"
	for _, tt := range []struct {
		tokenizer  string
		task       tasks.Task
		usual, odd schema.Example // the corpus has 19 copies of usual, and one of odd
		want       string
	}{
		{
			"t5", tasks.Seq2SeqLM, completion(long, "a"), completion(long, "a ☃a☂"),
			`1 of 20 targets have the unknown token <unk>, which the model would learn to generate; ` +
				`the tokenizer lacks characters such as "☃☂"`,
		},
		{"t5", tasks.Seq2SeqLM, completion(long, "a"), completion(long+" ☃", "a"), ""},
		{"t5", tasks.Seq2SeqLM, completion(long, "a"), completion(long, "a <unk>"), ""},
		{
			"t5", tasks.Seq2SeqLM, completion(long, "a"), completion(long, "a\n    a"),
			"1 of 20 targets have line breaks or indentation, which the tokenizer loses",
		},
		{"t5", tasks.Seq2SeqLM, completion(long, "a"), completion("a\n"+long, "a\n"), ""},
		{"small-gpt2", tasks.CausalLM, text(long), text("a\n  a\ta"), ""},
		{"t5", tasks.CausalLM, text(long), text(long + " ☃"), "1 of 20 targets"},
		{
			"bert-uncased", tasks.SeqCls, class(long), class("😡"),
			`is the unknown token [UNK], and in 1 example half or more; the tokenizer lacks characters such as "😡"`,
		},
		{"bert-uncased", tasks.SeqCls, class(long + " 😡 😡 😡"), class(long), "in 0 examples half or more"},
		{"bert-uncased", tasks.SeqCls, class(long), class(long + " 😡"), ""},
		{"small-gpt2", tasks.CausalLM, text(long), text("😡"), ""},
	} {
		tok, err := tokenizer.Open("../internal/tokenizer/testdata/"+tt.tokenizer, "")
		if err != nil {
			t.Fatal(err)
		}

		c := corpusOf(append(slices.Repeat([]schema.Example{tt.usual}, 19), tt.odd)...)
		spec := job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 128},
			Objective:    job.Objective{TaskType: tt.task, Labels: []string{"a"}},
		}

		_, r, err := c.tokenizeRows(t.Context(), rowSettingsOf(spec), tok, 0)
		if got := strings.Join(r.ModelWarnings, "\n"); err != nil || (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s, %+v: %q, %v; want %q", tt.tokenizer, tt.odd, got, err, tt.want)
		}
	}
}
