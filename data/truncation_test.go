package data

import (
	"slices"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// A long text loses the same part in training and at inference.
func TestTruncationSide(t *testing.T) {
	tok := byteTokenizer(t, end)
	for _, tt := range []struct {
		side        job.TruncationSide
		text2, want string
	}{
		{"", "", "abcdefgh"},
		{job.TruncateLeft, "", "efghijkl"},
		{job.TruncateMiddle, "", "abghijkl"},
		{job.TruncateMiddle, "mnopqr", "ajklmpqr"},
	} {
		want := tok.Encode(tt.want, nil)
		spec := job.Spec{SequenceLen: 8, TruncationSide: tt.side}
		x := schema.Example{Type: schema.TypeRegression, Text: "abcdefghijkl", Text2: tt.text2}
		spec.TaskType = tasks.Regression
		spec.ExcessLengthStrategy = "truncate"
		m, err := newExampleTokenizer(rowSettingsOf(spec).tokenSettings, tok, 0, nil)
		if err != nil {
			t.Fatal(err)
		}

		trained, err := m.tokenizeLabeled(x, nil)
		if err != nil || !slices.Equal(trained.rows[0].Tokens, want) {
			t.Errorf("%q in training: %+v, %v; want %q", tt.side, trained.rows, err, tt.want)
		}

		asked, cut, err := TokenizeInputs("",
			tok, 8, job.InputFormat{TruncationSide: tt.side}, []schema.Input{{Text: x.Text, Text2: x.Text2}})
		if err != nil || !cut[0] || !slices.Equal(asked[0].Tokens, want) {
			t.Errorf("%q at inference: %+v, %v; want %q", tt.side, asked, err, tt.want)
		}
	}
}

func TestTruncationSideLeavesTargetsAlone(t *testing.T) {
	tok := byteTokenizer(t, end)
	format := job.InputFormat{MaxLength: 4, TruncationSide: job.TruncateMiddle}
	m := Evaluated{Task: tasks.Seq2SeqLM, Input: format, Tokenizer: tok, ContextLength: 64}
	x := schema.Example{Type: schema.TypeSeq2Seq, Prompt: "abcdefgh", Completion: "ijklmnop"}

	got, err := TokenizeEach(t.Context(), []schema.Example{x}, m)
	if err != nil {
		t.Fatal(err)
	}
	if row := got[0].Rows[0]; !slices.Equal(row.Tokens, tok.Encode("afgh", nil)) || !slices.Equal(row.Labels[:3], tok.Encode("ijk", nil)) {
		t.Errorf("%+v, want the source afgh and the target ijk", row)
	}
}
