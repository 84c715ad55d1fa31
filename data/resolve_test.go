package data

import (
	"context"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// labeled returns one example for each label. Those after "|" are held out.
func labeled(labels ...string) []schema.Example {
	var out []schema.Example
	held := false
	for _, l := range labels {
		if l == "|" {
			held = true
			continue
		}
		out = append(out, schema.Example{Type: schema.TypeClassification, Text: "x", Label: l, From: "x.csv:" + l, Validation: held})
	}
	return out
}

func TestResolve(t *testing.T) {
	seq2seq := []schema.Example{{Type: schema.TypeSeq2Seq, Prompt: "a", Completion: "b"}}
	for _, tt := range []struct {
		name           string
		examples       []schema.Example
		spec           job.Spec
		encoderDecoder bool
		want           job.Spec
	}{
		{"pairs and text together", []schema.Example{completion("a", "b"), text("c"), {Type: schema.TypeMessages}}, job.Spec{}, false,
			job.Spec{Tokenization: job.Tokenization{ExcessLengthStrategy: "drop"}, Objective: job.Objective{TaskType: tasks.CausalLM}}},
		{"sources and targets for a decoder", append(seq2seq, text("c")), job.Spec{
			Tokenization: job.Tokenization{ExcessLengthStrategy: "error"},
		}, false,
			job.Spec{Tokenization: job.Tokenization{ExcessLengthStrategy: "error"}, Objective: job.Objective{TaskType: tasks.CausalLM}}},
		{"sources and targets", seq2seq, job.Spec{Tokenization: job.Tokenization{MaxTargetLength: 3}}, true,
			job.Spec{
				Tokenization: job.Tokenization{
					MaxTargetLength: 3, ExcessLengthStrategy: "drop", Input: job.InputFormat{MaxTargetLength: 3},
				},
				Objective: job.Objective{TaskType: tasks.Seq2SeqLM},
			}},
		{"a prompt is a source", []schema.Example{completion("a", "b")}, job.Spec{
			Tokenization: job.Tokenization{Formatting: job.Formatting{SourcePrefix: "sum: "}},
		}, true,
			job.Spec{
				Tokenization: job.Tokenization{
					ExcessLengthStrategy: "drop",
					Input:                job.InputFormat{Formatting: job.Formatting{SourcePrefix: "sum: "}},
					Formatting:           job.Formatting{SourcePrefix: "sum: "},
				},
				Objective: job.Objective{TaskType: tasks.Seq2SeqLM},
			}},
		{"masked_lm", []schema.Example{text("a"), text("b")}, job.Spec{Objective: job.Objective{TaskType: tasks.MaskedLM}}, false,
			job.Spec{
				Tokenization: job.Tokenization{Input: job.InputFormat{Loss: job.Loss{MLMProbability: 0.15}}},
				Objective:    job.Objective{TaskType: tasks.MaskedLM, Scoring: job.Scoring{Loss: job.Loss{MLMProbability: 0.15}}},
			}},
		{
			"overlap with a test set", []schema.Example{text("a")},
			job.Spec{RemoveOverlap: true, TestDatasets: []job.Dataset{{Path: "x"}}}, false,
			job.Spec{
				Data:         job.Data{RemoveOverlap: true, TestDatasets: []job.Dataset{{Path: "x"}}},
				Tokenization: job.Tokenization{ExcessLengthStrategy: "drop"},
				Objective:    job.Objective{TaskType: tasks.CausalLM},
			},
		},
		{"numbers", []schema.Example{{Type: schema.TypeRegression, Value: 2}}, job.Spec{}, false,
			job.Spec{
				Tokenization: job.Tokenization{ExcessLengthStrategy: "truncate"},
				Objective:    job.Objective{TaskType: tasks.Regression},
			}},
		{"names are sorted", labeled("pos", "neg", "10", "9", "pos"), job.Spec{
			Tokenization: job.Tokenization{ExcessLengthStrategy: "drop"},
		}, false,
			job.Spec{
				Tokenization: job.Tokenization{ExcessLengthStrategy: "drop"},
				Objective:    job.Objective{TaskType: tasks.SeqCls, Labels: []string{"10", "9", "neg", "pos"}},
			}},
		{"numbers are sorted by size", labeled("10", "9", "-1", "|", "9"), job.Spec{}, false,
			job.Spec{
				Tokenization: job.Tokenization{ExcessLengthStrategy: "truncate"},
				Objective:    job.Objective{TaskType: tasks.SeqCls, Labels: []string{"-1", "9", "10"}},
			}},
		{"labels of the recipe keep their order, and may be more", labeled("a", "b"), job.Spec{
			Objective: job.Objective{Labels: []string{"c", "b", "a"}},
		}, false,
			job.Spec{
				Tokenization: job.Tokenization{ExcessLengthStrategy: "truncate"},
				Objective:    job.Objective{TaskType: tasks.SeqCls, Labels: []string{"c", "b", "a"}},
			}},
		{"weights", labeled("a", "a", "a", "b", "|", "b"), job.Spec{Data: job.Data{Balance: "weights"}}, false,
			job.Spec{
				Data:         job.Data{Balance: "weights"},
				Tokenization: job.Tokenization{ExcessLengthStrategy: "truncate"},
				Objective:    job.Objective{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}, ClassWeights: []float64{4. / 6, 2}},
			}},
		{"weights of the recipe", labeled("a", "b"), job.Spec{Objective: job.Objective{ClassWeights: []float64{1, 3}}}, false,
			job.Spec{
				Tokenization: job.Tokenization{ExcessLengthStrategy: "truncate"},
				Objective:    job.Objective{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}, ClassWeights: []float64{1, 3}},
			}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := corpusOf(tt.examples...)
			got, err := resolve(r, tt.spec, tt.encoderDecoder)
			if err != nil {
				t.Fatal(err)
			}

			tt.want.Input.Dataset = &job.Dataset{} // The examples were not read from a dataset.
			if !reflect.DeepEqual(got, tt.want) {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}

			if second, err := resolve(r, got, tt.encoderDecoder); err != nil || !reflect.DeepEqual(second, got) {
				t.Errorf("resolved again: %+v, %v; want the same", second, err)
			}
		})
	}
}

func TestResolveRefuses(t *testing.T) {
	for _, tt := range []struct {
		examples       []schema.Example
		spec           job.Spec
		encoderDecoder bool
		want           string
	}{
		{append(labeled("a", "b"), completion("a", "b")), job.Spec{}, false, "two tasks: seq_cls at x.csv:a, causal_lm at x.jsonl:7"},
		{labeled("a", "b"), job.Spec{}, true, "x.csv:a is of type classification"},
		{[]schema.Example{completion("a", "b")}, job.Spec{
			Objective: job.Objective{TaskType: tasks.SeqCls},
		}, false, "task_type: seq_cls; the data is for causal_lm"},
		{[]schema.Example{completion("a", "b")}, job.Spec{
			Objective: job.Objective{TaskType: tasks.DPO},
		}, false, `use a dataset of type preference, with the fields "chosen" and "rejected"`},
		{[]schema.Example{completion("a", "b")}, job.Spec{
			Objective: job.Objective{TaskType: tasks.CausalLM},
		}, true, "causal_lm does not fit the base model's architecture; use seq2seq_lm"},
		{
			[]schema.Example{completion("a", "b")}, job.Spec{Balance: "weights"}, false,
			"balance: weights is not supported with task_type causal_lm",
		},
		{
			[]schema.Example{completion("a", "b")}, job.Spec{Labels: []string{"a"}}, false,
			"labels: [a] is not supported with task_type causal_lm",
		},
		{[]schema.Example{completion("a", "b")}, job.Spec{
			Tokenization: job.Tokenization{MaxTargetLength: 4},
		}, false, "max_target_length: 4"},
		{labeled("a", "b"), job.Spec{SamplePacking: true}, false, "sample_packing: true"},
		{
			[]schema.Example{completion("a", "b")},
			job.Spec{ChatTemplate: "chatml"}, false,
			"chat_template: chatml; only conversations (type messages or sharegpt) use it, and the data has none",
		},
		{[]schema.Example{completion("a", "b")}, job.Spec{
			Objective: withLoss(job.Loss{MaskHistory: true}),
		}, false, "mask_history: true; only conversations"},
		{
			[]schema.Example{completion("a", "b")},
			job.Spec{SourcePrefix: "sum: "}, false,
			`source_prefix: "sum: "; only data of type seq2seq uses it: remove it, or write it into the dataset's template`,
		},
		{labeled("a", "b"), job.Spec{
			Objective: withLoss(job.Loss{TrainOnInputs: true}),
		}, false, "train_on_inputs: true is not supported with task_type seq_cls"},
		{
			[]schema.Example{text("a"), completion("a", "b")}, job.Spec{TaskType: tasks.MaskedLM}, false,
			"task_type: masked_lm; the data is for causal_lm: x.jsonl:7 is of type prompt_completion",
		},
		{
			[]schema.Example{text("a")}, job.Spec{Objective: withLoss(job.Loss{MLMProbability: 0.2})}, false,
			"mlm_probability: 0.2 is not supported with task_type causal_lm; it requires masked_lm",
		},
		{
			[]schema.Example{text("a")}, job.Spec{
				Tokenization: job.Tokenization{SamplePacking: true},
				Objective:    job.Objective{TaskType: tasks.MaskedLM},
			}, false,
			"sample_packing: true is not supported with task_type masked_lm",
		},
		{[]schema.Example{text("a")}, job.Spec{
			Data: job.Data{SplitBy: "author"},
		}, false, "split_by: author; it only matters for val_set_size, which is 0"},
		{labeled("a", "a"), job.Spec{}, false, `has the label ["a"]: expected two`},
		{
			labeled("a", "b", "|", "c"), job.Spec{}, false,
			`x.csv:c: label "c" is only in the validation data; the training examples have ["a" "b"]`,
		},
		{
			labeled("a", "b", "b"), job.Spec{Labels: []string{"a", "c"}}, false,
			`labels: ["a" "c"]; expected "b" too, the label of 2 training examples`,
		},
		{labeled("a", "b"), job.Spec{
			Data:      job.Data{Balance: "weights"},
			Objective: job.Objective{Labels: []string{"a", "b", "c"}},
		}, false, `no training example has the label "c"`},
		{labeled("a", "b"), job.Spec{
			Objective: job.Objective{ClassWeights: []float64{1}},
		}, false, `1 weights for 2 labels; expected one for each of ["a" "b"]`},
	} {
		_, err := resolve(corpusOf(tt.examples...), tt.spec, tt.encoderDecoder)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}
}

func TestResolveOfAFile(t *testing.T) {
	r, err := Load(t.Context(), job.Spec{
		Data: job.Data{Datasets: []job.Dataset{{Path: file(t, "x.csv", "text,label\na,no\nb,yes\nc,no\n")}}},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}

	got, err := resolve(r, job.Spec{}, false)
	if err != nil || got.TaskType != tasks.SeqCls || !slices.Equal(got.Labels, []string{"no", "yes"}) {
		t.Errorf("task %s, labels %q, err %v", got.TaskType, got.Labels, err)
	}
}

func TestClassesAndNumbers(t *testing.T) {
	tok := byteTokenizer(t, end)
	pair := func(a, b, label string) schema.Example {
		return schema.Example{Type: schema.TypeClassification, Text: a, Text2: b, Label: label, From: "x.csv:7"}
	}

	spec := job.Spec{SequenceLen: 6}
	out, report, err := tokenize(t, tok, spec,
		pair("abc", "", "b"), pair("abcdefgh", "", "a"), pair("ab", "cd", "b"), pair("abcdefgh", "ij", "b"), pair("abcdef", "ghijkl", "b"),
		asValidation(pair("x", "", "a")))
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"abc 1", "abcdef 0", "ab|cd 1", "abcd|ij 1", "abc|ghi 1", "x held out 0"}
	for i, x := range out {
		label := x.Labels[0]
		x.Labels = nil
		if got := show(tok, x) + " " + string(rune('0'+label)); got != want[i] {
			t.Errorf("got %q, want %q", got, want[i])
		}
	}
	if l := report.Labels; report.Truncated != 3 || l[0] != (LabelCount{"a", 1, 1}) || l[1] != (LabelCount{"b", 4, 0}) {
		t.Errorf("%d cut, labels %v", report.Truncated, l)
	}

	number := schema.Example{Type: schema.TypeRegression, Text: "abcdefgh", Value: -0.1, From: "x.csv:7"}
	out, report, err = tokenize(t, tok, spec, number, schema.Example{Type: schema.TypeRegression, Text: "a", Value: 3})
	if err != nil {
		t.Fatal(err)
	}
	if got := math.Float32frombits(uint32(out[0].Labels[0])); got != float32(-0.1) || report.Values != (ValueRange{-0.1, 3, 2.9}) {
		t.Errorf("value %v, all values %+v", got, report.Values)
	}

	strict := job.Spec{SequenceLen: 6, ExcessLengthStrategy: "error"}
	_, _, err = tokenize(t, tok, strict, number)
	if err == nil || !strings.Contains(err.Error(), "x.csv:7: 8 tokens") {
		t.Errorf("err = %v; want one that names the place", err)
	}

	_, _, err = tokenize(t, tok, spec, schema.Example{Type: schema.TypeRegression, From: "x.csv:8"})
	if err == nil || !strings.Contains(err.Error(), "x.csv:8: the text has no token") {
		t.Errorf("err = %v; want one that says that the text has no token", err)
	}
}

// Source and target have separate maximum lengths, and both end with an end of text.
func TestSourcesAndTargets(t *testing.T) {
	tok := byteTokenizer(t, end)
	pair := func(a, b string) schema.Example {
		return schema.Example{Type: schema.TypeSeq2Seq, Prompt: a, Completion: b, From: "x.jsonl:7"}
	}
	spec := job.Spec{
		Tokenization: job.Tokenization{
			SequenceLen:          5,
			MaxTargetLength:      3,
			ExcessLengthStrategy: "truncate",
			Formatting:           job.Formatting{SourcePrefix: "p:"},
		},
		Objective: job.Objective{TaskType: tasks.Seq2SeqLM},
	}

	out, report, err := tokenize(t, tok, spec, pair("a", "b"), pair("abcdef", "ghij"), asValidation(pair("x", "yz")))
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"p:a > b<end>", "p:abc > gh<end>", "p:x > yz<end>"}
	for i, x := range out {
		if got := tok.Decode(x.Tokens) + " > " + tok.Decode(x.Labels); got != want[i] {
			t.Errorf("got %q, want %q", got, want[i])
		}
	}
	if report.Truncated != 1 || report.Tokens != 8 || report.TrainedTokens != 5 || report.LongestTarget != 3 ||
		report.ValidationTokens != 3 {
		t.Errorf("report %+v", report)
	}

	_, report, err = tokenize(t, tok, spec, pair("abcdefgh", "abcdefgh"))
	limits := report.limits()
	if err != nil || !strings.Contains(limits, "sequence_len") || !strings.Contains(limits, "max_target_length") {
		t.Errorf("the source and the target are truncated, but the report blames %s; error %v", limits, err)
	}

	spec.ExcessLengthStrategy = "error"
	_, _, err = tokenize(t, tok, spec, pair("a", "bcd"))
	if err == nil || !strings.Contains(err.Error(), "x.jsonl:7: 4 tokens, more than max_target_length 3") {
		t.Errorf("err = %v; want one that names max_target_length", err)
	}

	spec.ExcessLengthStrategy = "drop"
	out, report, err = tokenize(t, tok, spec, pair("a", "bcd"), pair("abcd", "b"), pair("a", "b"))
	if err != nil || len(out) != 1 || report.Dropped != 2 {
		t.Errorf("%d kept, %d dropped, err %v; want 1 and 2", len(out), report.Dropped, err)
	}
}

// resolve turns a partial spec into a recipe, and calls Corpus.Resolve. It returns the spec with the settings that follow
// from the data filled in.
func resolve(c *Corpus, spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(spec.Encode(), &fields); err != nil {
		return spec, err
	}

	keys := map[string]any{"base_model": "b", "method": "lora", "datasets": []job.Dataset{{Path: "d"}}}
	for key, value := range fields {
		if slices.Contains(recipe.Keys(), key) && !slices.Contains([]string{"0", "false", `""`, "null"}, string(value)) {
			keys[key] = value
		}
	}

	r, err := recipe.Parse("r.json", job.Canonical(keys))
	if err != nil {
		return spec, err
	}
	resolved, err := c.Resolve(context.Background(), r, &recipe.Facts{}, encoderDecoder)

	spec.Objective = resolved.Objective
	spec.ExcessLengthStrategy = resolved.ExcessLengthStrategy
	spec.ChatTemplate = resolved.ChatTemplate
	spec.Input = resolved.Input
	if spec.Datasets != nil {
		spec.Datasets = resolved.Datasets
		spec.TestDatasets = resolved.TestDatasets
	}
	return spec, err
}
