package data

import (
	"slices"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// A long answer loses its end, but a long plain text is evaluated as a whole.
func TestTokenizeEachSplitsLongTexts(t *testing.T) {
	tok := byteTokenizer(t, end)
	examples := []schema.Example{text("abcdefghijklmnopqrs"), completion("ab", "cdefghijk"), completion("abcdefghij", "k")}
	for _, tt := range []struct{ limit, maxLength int }{{8, 0}, {100, 8}} {
		m := Evaluated{Task: tasks.CausalLM, Input: job.InputFormat{MaxLength: tt.maxLength}, Tokenizer: tok, ContextLength: tt.limit}
		got, err := TokenizeEach(t.Context(), examples, m)
		if err != nil {
			t.Fatal(err)
		}

		var rows []string
		for _, row := range got[0].Rows {
			rows = append(rows, show(tok, row))
		}
		if want := []string{"abcdefgh", "ijklmnop", "qrs" + end}; !slices.Equal(rows, want) || got[0].Cut {
			t.Errorf("%+v: the text has the rows %q, cut %t; want %q", tt, rows, got[0].Cut, want)
		}
		if x := got[1]; len(x.Rows) != 1 || show(tok, x.Rows[0]) != "[a][b]cdefgh" || !x.Cut {
			t.Errorf("%+v: a long answer gives %+v; want one row that is cut", tt, x)
		}
		if x := got[2]; x.Rows != nil || x.LeftOut != "the answer begins after the first 8 tokens" {
			t.Errorf("%+v: a long prompt gives %+v; want it left out", tt, x)
		}
	}
}

func TestTokenizeEachRefusesRecordsOfAnotherTask(t *testing.T) {
	_, err := TokenizeEach(t.Context(), labeled("a"), Evaluated{Task: tasks.CausalLM, Tokenizer: byteTokenizer(t, end), ContextLength: 8})
	if want := "x.csv:a: task_type causal_lm cannot use a record of type classification"; err == nil || err.Error() != want {
		t.Errorf("err = %v; want %q", err, want)
	}
}
