package data

import (
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// byteTokenizer returns a tokenizer with one token for each byte, and one for each
// special text, from 256.
func byteTokenizer(t *testing.T, special ...string) *tokenizer.Tokenizer {
	t.Helper()
	tokenizerDir := t.TempDir()
	if err := tokenizertest.Write(tokenizerDir, "", 256+len(special), special...); err != nil {
		t.Fatal(err)
	}

	tok, err := tokenizer.Open(tokenizerDir, "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

const end = "<end>"

// show writes an example as text, with the tokens without a loss in brackets.
func show(tok *tokenizer.Tokenizer, x shard.Example) string {
	var b strings.Builder
	for i, id := range x.Tokens {
		if slices.Contains(x.Starts, int32(i)) {
			b.WriteString("|")
		}
		text := tok.Decode([]int32{id})
		if x.Labels != nil && x.Labels[i] == shard.Ignore {
			text = "[" + text + "]"
		}
		b.WriteString(text)
	}
	if x.Validation {
		b.WriteString(" held out")
	}
	return b.String()
}

// rowsOf returns the rows and the report of a corpus, for a model of limit tokens.
func rowsOf(t *testing.T, c *Corpus, spec job.Spec, tok *tokenizer.Tokenizer, limit int) ([]shard.Example, Report, error) {
	rows, report, err := c.tokenizeRows(t.Context(), rowSettingsOf(spec), tok, limit)
	return allRows(t, rows), report, err
}

// prepare returns the rows and the report of a recipe.
func prepare(t *testing.T, tok *tokenizer.Tokenizer, spec job.Spec) ([]shard.Example, Report, error) {
	t.Helper()
	r, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	if spec, err = resolve(r, spec, false); err != nil {
		t.Fatal(err)
	}
	return rowsOf(t, r, spec, tok, spec.SequenceLen)
}

// tokenize returns the rows and the report of some examples. It fills in what the spec
// leaves open.
func tokenize(t *testing.T, tok *tokenizer.Tokenizer, spec job.Spec, examples ...schema.Example) ([]shard.Example, Report, error) {
	t.Helper()
	r := corpusOf(examples...)
	spec, err := resolve(r, spec, spec.TaskType == tasks.Seq2SeqLM)
	if err != nil {
		t.Fatal(err)
	}
	return rowsOf(t, r, spec, tok, 0)
}

func completion(prompt, completion string) schema.Example {
	return schema.Example{Type: schema.TypePromptCompletion, Prompt: prompt, Completion: completion, From: "x.jsonl:7"}
}

func text(s string) schema.Example { return schema.Example{Type: schema.TypeText, Text: s} }

func asValidation(x schema.Example) schema.Example {
	x.Validation = true
	return x
}

func continued(x schema.Example) schema.Example {
	x.Continued = true
	return x
}

func TestTokenize(t *testing.T) {
	tok := byteTokenizer(t, end)
	long := []schema.Example{completion("abc", "defg"), completion("a", "b"), completion("abcdef", "g")}
	for _, tt := range []struct {
		name     string
		examples []schema.Example
		spec     job.Spec
		want     []string
		report   Report
	}{
		{
			"a pair learns its completion", []schema.Example{completion("ab", "cd"), asValidation(completion("", "e"))},
			job.Spec{SequenceLen: 8},
			[]string{"[a][b]cd<end>", "e<end> held out"},
			Report{
				Train: 1, Validation: 1, Examples: 1, ValidationExamples: 1, Tokens: 5, TrainedTokens: 3, LongestAnswer: 3,
				ValidationTokens: 2, Longest: 5, P50: 5, P95: 5,
			},
		},
		{"train_on_inputs", []schema.Example{completion("ab", "cd")}, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 8},
			Objective:    withLoss(job.Loss{TrainOnInputs: true}),
		},
			[]string{"abcd<end>"},
			Report{Train: 1, Examples: 1, LongestAnswer: 5, Tokens: 5, TrainedTokens: 5, Longest: 5, P50: 5, P95: 5}},
		{"an end of text is not put twice", []schema.Example{completion("a", "b"+end)}, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 8},
		},
			[]string{"[a]b<end>"},
			Report{Train: 1, Examples: 1, Tokens: 3, LongestAnswer: 2, TrainedTokens: 2, Longest: 3, P50: 3, P95: 3}},
		{"a completion of nothing", []schema.Example{completion("a", "")}, job.Spec{Tokenization: job.Tokenization{SequenceLen: 8}},
			[]string{"[a]<end>"},
			Report{
				Train: 1, Examples: 1, Tokens: 2, TrainedTokens: 1, Longest: 2, P50: 2, P95: 2, LongestAnswer: 1,
				EmptyCompletions: 1, FirstEmpty: "x.jsonl:7",
			}},
		{"drop", long, job.Spec{Tokenization: job.Tokenization{SequenceLen: 6}}, []string{"[a]b<end>"},
			Report{
				Train: 1, Examples: 1, Tokens: 3, TrainedTokens: 2, Longest: 3, P50: 3, P95: 3, LongestAnswer: 2, Dropped: 2,
				LongestLeftOut: 8, LongestLeftOutFrom: "x.jsonl:7",
			}},
		{"truncate", long, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 6, ExcessLengthStrategy: "truncate"},
		}, []string{"[a][b][c]def", "[a]b<end>"},
			Report{
				Truncates: true, Train: 2, Examples: 2, Tokens: 9, TrainedTokens: 5, Longest: 6, P50: 3, P95: 6, Dropped: 1,
				LongestAnswer: 3, Truncated: 1, LongestLeftOut: 8, LongestLeftOutFrom: "x.jsonl:7",
			}},
		{"each text has its own rows", []schema.Example{text("abcd"), text("ef"), text("ghijklm")}, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 5},
		},
			[]string{"abcd<end>", "ef<end>", "ghijk", "lm<end>"},
			Report{Train: 4, Examples: 4, Tokens: 16, TrainedTokens: 16, Longest: 5, LongestText: 8, P50: 3, P95: 5}},
		{
			"texts are joined and cut", []schema.Example{text("abcd"), asValidation(text("xy")), text("ef"), text("ghi")},
			job.Spec{SequenceLen: 5, SamplePacking: true, PackingStrategy: job.Wrapped},
			[]string{"abcd<end>", "ef<end>gh", "i<end>", "xy<end> held out"},
			Report{
				LongestText: 5, Train: 3, Validation: 1, Examples: 3, ValidationExamples: 1, Tokens: 12, TrainedTokens: 12,
				ValidationTokens: 3,
				Longest:          5, P50: 5, P95: 5,
			},
		},
		{"a text that goes on has no end", []schema.Example{continued(text("ab")), text("cd")}, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 4},
		},
			[]string{"abcd"}, Report{Train: 1, Examples: 1, Tokens: 4, TrainedTokens: 4, Longest: 4, LongestText: 3, P50: 4, P95: 4}},
		{
			"sources without an encoder are prompts", []schema.Example{{Type: schema.TypeSeq2Seq, Prompt: "a", Completion: "b"}},
			job.Spec{SequenceLen: 8, SourcePrefix: "x:"},
			[]string{"[x][:][a]b<end>"},
			Report{Train: 1, Examples: 1, LongestAnswer: 2, Tokens: 5, TrainedTokens: 2, Longest: 5, P50: 5, P95: 5},
		},
		{
			"packs", []schema.Example{completion("a", "bcd"), text("efg"), completion("", "h"), asValidation(completion("i", "j"))},
			job.Spec{SequenceLen: 8, SamplePacking: true},
			[]string{"[i]j<end> held out", "[a]bcd<end>|[h]<end>", "efg<end>"},
			Report{
				LongestText: 4, Train: 2, Validation: 1, Examples: 3, ValidationExamples: 1, Tokens: 11, LongestAnswer: 4,
				TrainedTokens:    10,
				ValidationTokens: 3, Longest: 5, P50: 4, P95: 5,
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			out, report, err := tokenize(t, tok, tt.spec, tt.examples...)
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, x := range out {
				got = append(got, show(tok, x))
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}

			tt.report.Task = tasks.CausalLM
			tt.report.SequenceLen = tt.spec.SequenceLen
			tt.report.recordLengths = report.recordLengths // the tests of the default length check these
			if !reflect.DeepEqual(report, tt.report) {
				t.Errorf("report\n%#v, want\n%#v", report, tt.report)
			}
		})
	}
}

func TestTokenizeRefuses(t *testing.T) {
	one := completion("abc", "defg")
	for _, tt := range []struct {
		tok   *tokenizer.Tokenizer
		x     schema.Example
		spec  job.Spec
		limit int
		want  string
	}{
		{byteTokenizer(t), one, job.Spec{SequenceLen: 64}, 0, "eos_token"},
		{byteTokenizer(t, end), one, job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 300},
		}, 256, "sequence_len 300 exceeds the 256"},
		{
			byteTokenizer(t, end), one, job.Spec{SequenceLen: 4, ExcessLengthStrategy: "error"}, 0,
			"x.jsonl:7: 8 tokens, more than sequence_len 4",
		},
		{
			byteTokenizer(t, end), one, job.Spec{SequenceLen: 4}, 0,
			"no training example is left: 0 examples in the validation set, " +
				"1 longer than sequence_len 4 (the longest has 8 tokens, in x.jsonl:7): raise it",
		},
		{
			byteTokenizer(t, end), asValidation(text("abcd")), job.Spec{SequenceLen: 4}, 0,
			"no training example is left: 1 example in the validation set",
		},
		{byteTokenizer(t, end), completion("", ""), job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 4},
		}, 0, "x.jsonl:7: no token to train on"},
		{byteTokenizer(t, end), completion("", ""), job.Spec{
			Data:         job.Data{OnBadRow: "skip"},
			Tokenization: job.Tokenization{SequenceLen: 4},
		}, 0, "1 unusable"},
	} {
		r := corpusOf(tt.x)
		spec, err := resolve(r, tt.spec, false)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := rowsOf(t, r, spec, tt.tok, tt.limit); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}

	r := corpusOf(asValidation(one))
	r.report = ReadReport{Overlap: 3, OverlapDropped: true}
	spec := job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 16},
		Objective:    job.Objective{TaskType: tasks.CausalLM},
	}
	_, _, err := rowsOf(t, r, spec, byteTokenizer(t, end), 0)
	if err == nil || !strings.Contains(err.Error(), "1 example in the validation set, 3 removed by remove_overlap") {
		t.Errorf("err = %v; want one that counts what was removed", err)
	}

	if _, err := resolve(new(Corpus), job.Spec{}, false); !errors.Is(err, errEmpty) {
		t.Errorf("err = %v; want errEmpty", err)
	}
}

// A recipe's data can be written as a shard, and read back as a batch.
func TestBuildAndReadAShard(t *testing.T) {
	var lines strings.Builder
	for i := range 40 {
		lines.WriteString(`{"prompt":"` + strconv.Itoa(i) + `","completion":"` + string(rune('A'+i%26)) + `"}` + "\n")
	}
	spec := job.Spec{
		Data:         job.Data{Datasets: []job.Dataset{{Path: file(t, "x.jsonl", lines.String())}}, ValSetSize: 0.25},
		Tokenization: job.Tokenization{SequenceLen: 16},
		Batching:     job.Batching{Seed: 7},
	}

	tok := byteTokenizer(t, end)
	examples, report, err := prepare(t, tok, spec)
	if err != nil {
		t.Fatal(err)
	}
	if report.Train != 30 || report.Validation != 10 {
		t.Errorf("%d to train on, %d held out; want 30 and 10", report.Train, report.Validation)
	}

	path := filepath.Join(t.TempDir(), "x.shard")
	if _, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: tok.VocabSize(), Blank: -1}, examples); err != nil {
		t.Fatal(err)
	}
	s, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	var b shard.Batch
	p := shard.Sampler{Seed: 7, Lanes: 2, MicroBatch: 2, Buckets: []int{8}}
	if err := s.Check(p); err != nil {
		t.Fatal(err)
	}

	s.Batch(&b, p, 3, 1)
	if b.Real != 2 || b.Len != 4 || b.Predicted() < 2 {
		t.Errorf("batch of %d rows, length %d, %d labels", b.Real, b.Len, b.Predicted())
	}
}

func withLoss(loss job.Loss) job.Objective { return job.Objective{Loss: loss} }
