package data

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// maskedRows returns the rows of texts for masked_lm, with BERT's tokenizer.
func maskedRows(t *testing.T, spec job.Spec, examples ...schema.Example) ([]string, Report, error) {
	t.Helper()
	tok := fixture(t, "bert-uncased")
	spec.TaskType = tasks.MaskedLM
	rows, report, err := tokenize(t, tok, spec, examples...)

	var out []string
	for _, x := range rows {
		row := showTokens(tok, x)
		if x.Validation {
			row += " held out"
		}
		out = append(out, row)
	}
	return out, report, err
}

func TestMaskedLM(t *testing.T) {
	for _, tt := range []struct {
		name     string
		spec     job.Spec
		examples []schema.Example
		want     []string
		dropped  int
		cut      int
	}{
		{"special tokens around each text", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 8},
		}, []schema.Example{text("the of"), asValidation(text("a"))},
			[]string{"([CLS]) the of ([SEP])", "([CLS]) a ([SEP]) held out"}, 0, 0},
		{"special tokens have no label", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 8},
		}, []schema.Example{text("the [MASK] of \u4e2d")},
			[]string{"([CLS]) the ([MASK]) of ([UNK]) ([SEP])"}, 0, 0},
		{
			"a long text is split; a single last token is dropped", job.Spec{SequenceLen: 5},
			[]schema.Example{text("the of a the of a the of"), text("of a the the")},
			[]string{"([CLS]) the of a ([SEP])", "([CLS]) the of a ([SEP])", "([CLS]) the of ([SEP])", "([CLS]) of a the ([SEP])"}, 0, 0,
		},
		{"truncate", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 5, ExcessLengthStrategy: "truncate"},
		}, []schema.Example{text("the of a the of")},
			[]string{"([CLS]) the of a ([SEP])"}, 0, 1},
		{"drop", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 5, ExcessLengthStrategy: "drop"},
		}, []schema.Example{text("the of a the of"), text("a")},
			[]string{"([CLS]) a ([SEP])"}, 1, 0},
		{
			"chunks of a text, one of them empty", job.Spec{SequenceLen: 8},
			[]schema.Example{continued(text("the of")), continued(text(" \n")), text("a")},
			[]string{"([CLS]) the of ([SEP])", "([CLS]) a ([SEP])"}, 0, 0,
		},
		{"a bad row", job.Spec{
			Data:         job.Data{OnBadRow: "skip"},
			Tokenization: job.Tokenization{SequenceLen: 8},
		}, []schema.Example{text(""), text("a")},
			[]string{"([CLS]) a ([SEP])"}, 0, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, report, err := maskedRows(t, tt.spec, tt.examples...)
			if err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q, %v", got, tt.want, err)
			}
			if report.Dropped != tt.dropped || report.Truncated != tt.cut || report.EmptyCompletions > 0 {
				t.Errorf("%d dropped, %d cut, %d empty; want %d, %d and 0",
					report.Dropped, report.Truncated, report.EmptyCompletions, tt.dropped, tt.cut)
			}
		})
	}
}

func TestReportOfMaskedLM(t *testing.T) {
	_, report, err := maskedRows(t, job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 8},
		Objective:    withLoss(job.Loss{MLMProbability: 0.2}),
	}, text("the of a"), text("the"))
	const want = "training    2 examples, 8 tokens, 20 % of 4 masked, resampled each time;"
	if err != nil || !strings.HasPrefix(report.String(), want) {
		t.Errorf("got %s, want %s, %v", report, want, err)
	}

	const short = "texts are very short: at least one token of each is masked, which is more than mlm_probability 0.2"
	if !slices.Contains(report.Warnings(), short) {
		t.Errorf("texts of two tokens: warnings %q, want %q", report.Warnings(), short)
	}

	report.TrainedTokens = 10 // Each of the two texts now has five tokens.
	if slices.Contains(report.Warnings(), short) {
		t.Error("warns that texts of five tokens are too short")
	}
}

func TestMaskedLMErrors(t *testing.T) {
	for _, tt := range []struct {
		x    schema.Example
		spec job.Spec
		want string
	}{
		{
			schema.Example{Type: schema.TypeText, From: "x.txt:3"}, job.Spec{SequenceLen: 8},
			"x.txt:3: no token to train on: none can be masked",
		},
		{schema.Example{Type: schema.TypeText, From: "x.txt:3", Text: "[SEP]"}, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 8},
		}, "x.txt:3: no token to train on"},
		{text("a"), job.Spec{SequenceLen: 2}, "sequence_len 2: expected at least 5"},
		{
			schema.Example{Type: schema.TypeText, From: "x.txt:3", Text: "a the of a"},
			job.Spec{
				Tokenization: job.Tokenization{SequenceLen: 5, ExcessLengthStrategy: "error"},
			}, "x.txt:3: 6 tokens, more than sequence_len 5",
		},
	} {
		if _, _, err := maskedRows(t, tt.spec, tt.x); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}

	_, _, err := tokenize(t, byteTokenizer(t, end), job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 8},
		Objective:    job.Objective{TaskType: tasks.MaskedLM},
	}, text("a"))
	if err == nil || !strings.Contains(err.Error(), "has no mask token: add mask_token to its tokenizer_config.json") {
		t.Errorf("without a mask token: %v", err)
	}
}

// Preview shows each training row as in its first batch, and the validation row as in
// evaluation.
func TestPreviewMasksLikeBatches(t *testing.T) {
	tok := fixture(t, "bert-uncased")
	var texts []schema.Example
	for _, words := range []string{"the of a in", "of a in the and to", "a in the of", "in the of a and", "and the of a"} {
		texts = append(texts, text(words))
	}
	texts[4].Validation = true
	r := corpusOf(texts...)

	spec, err := resolve(r, job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 8},
		Objective:    job.Objective{TaskType: tasks.MaskedLM},
		Batching:     job.Batching{Seed: 5, Lanes: 1, MicroBatchSize: 1, MaxSteps: 4},
	}, false)
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "x.shard")
	tokenized, err := r.Tokenize(t.Context(), spec, Model{Tokenizer: tok, VocabSize: tok.VocabSize() + 100})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tokenized.Write(t.Context(), path); err != nil {
		t.Fatal(err)
	}

	s, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	if mask, _ := tok.MASK(); s.Info().Blank != mask || s.Vocab() != tok.VocabSize() {
		t.Errorf("the mask token is %d, random ones are below %d; want %d and %d", s.Info().Blank, s.Vocab(), mask, tok.VocabSize())
	}

	rows := must(tokenized.Preview(t.Context(), 5))
	if len(rows) != 5 {
		t.Fatalf("%d rows", len(rows))
	}

	for i, row := range rows {
		// A batch has one row, so the step equals the row's position in the training order.
		var b shard.Batch
		if row.Validation {
			s.EvalBatch(&b, shard.Sampler(spec.SamplerConfig()), 0, 0)
		} else {
			s.Batch(&b, shard.Sampler(spec.SamplerConfig()), shard.FirstPosition(5, uint64(i), 4), 0)
		}

		if n := len(row.Tokens); !slices.Equal(row.Tokens, b.Tokens[:n]) || !slices.Equal(row.Labels, b.Labels[:n]) {
			t.Errorf("row %d: tokens %v, labels %v; the batch has %v, %v", i, row.Tokens, row.Labels, b.Tokens[:n], b.Labels[:n])
		}
		if row.TrainedTokens() == 0 || textOf(row.Target) != "[CLS]"+texts[i].Text+"[SEP]" {
			t.Errorf("row %d: %d tokens are masked of %q", i, row.TrainedTokens(), textOf(row.Target))
		}
	}
}

func textOf(p Segment) (text string) {
	for _, s := range p {
		text += s.Text
	}
	return text
}
