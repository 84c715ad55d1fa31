package memory

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/plan"
	"carillon/run"
)

// In these records, the first verb is the record's number, and the second a long text.
const (
	completionRecord = `{"prompt": "%d", "completion": %q}`
	chatRecord       = `{"messages": [{"role": "user", "content": "%d"}, {"role": "assistant", "content": %q}]}`
	preferenceRecord = `{"prompt": "%d", "chosen": "yes", "rejected": %q}`
	textRecord       = `{"text": "%d %s"}`
	classRecord      = `{"text": "%d %s", "label": %[1]d.5}`
)

// planLengths plans a job for a tiny decoder with a context, in tokens. counts has the number of records for each length of text.
func planLengths(t *testing.T, context int, record string, counts map[int]int, set ...string) (*plan.Plan, error) {
	t.Helper()

	var records []byte
	for length, n := range counts {
		for i := range n {
			records = fmt.Appendf(records, record+"\n", length+i, strings.Repeat("x", length))
		}
	}

	config := fmt.Appendf(nil, `{"model_type": "llama", "vocab_size": 257, "hidden_size": 16, "intermediate_size": 16,
		"num_hidden_layers": 1, "num_attention_heads": 2, "max_position_embeddings": %d, "eos_token_id": 256}`, context)

	dir := t.TempDir()
	data := filepath.Join(dir, "data.jsonl")
	err := errors.Join(
		tokenizertest.Write(dir, "", 257, "</s>"),
		os.WriteFile(filepath.Join(dir, "config.json"), config, 0o644),
		os.WriteFile(data, records, 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}

	r, err := recipe.New(dir, job.Dataset{Path: data}).With(append(set, "watch=none")...)
	if err != nil {
		t.Fatal(err)
	}
	return plan.MakePreview(t.Context(), run.Env{}, r)
}

func TestTheDefaultLengthFollowsTheData(t *testing.T) {
	oneOutlier := map[int]int{100: 90, 1400: 9, 3000: 1}

	for name, tt := range map[string]struct {
		record, set     string
		counts          map[int]int
		length, dropped int
	}{
		"completions":         {record: completionRecord, counts: oneOutlier, length: 1536, dropped: 1},
		"chats":               {record: chatRecord, set: "chat_template=chatml", counts: oneOutlier, length: 1536, dropped: 1},
		"preferences":         {record: preferenceRecord, counts: oneOutlier, length: 1536, dropped: 1},
		"packed":              {record: completionRecord, set: "sample_packing=true", counts: oneOutlier, length: 1536, dropped: 1},
		"none may be dropped": {record: completionRecord, set: "excess_length_strategy=error", counts: oneOutlier, length: 3072},
		"a short outlier":     {record: completionRecord, counts: map[int]int{10: 99, 400: 1}, length: 448},
		"all are long":        {record: completionRecord, counts: map[int]int{700: 20}, length: 768},
		"the highest limit":   {record: completionRecord, counts: map[int]int{4000: 18, 5000: 2}, length: 4096, dropped: 2},
		"plain text":          {record: textRecord, counts: oneOutlier, length: 512},
		"a task with a head":  {record: classRecord, counts: oneOutlier, length: 512},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := planLengths(t, 8192, tt.record, tt.counts, strings.Fields(tt.set)...)
			if err != nil {
				t.Fatal(err)
			}
			if p.Spec.SequenceLen != tt.length || p.Report().Dropped != tt.dropped {
				t.Errorf("sequence_len %d drops %d, want %d and %d", p.Spec.SequenceLen, p.Report().Dropped, tt.length, tt.dropped)
			}
		})
	}
}

func TestDroppingOverATenthNeedsALengthInTheRecipe(t *testing.T) {
	counts := map[int]int{1000: 17, 5000: 3}

	for context, want := range map[int]string{
		8192: "To keep them, set sequence_len: 5120; to train without them, set sequence_len: 1024",
		4608: "set sequence_len: 4608, and shorten or split those above the base model's 4608 tokens; " +
			"to train without them, set sequence_len: 1024",
		1010: "split those above the base model's 1010 tokens; to train without them, set sequence_len: 1010",
	} {
		_, err := planLengths(t, context, completionRecord, counts)
		if _, isInput := errors.AsType[*job.InputError](err); !isInput || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("context %d: error %v, want one that ends with %q", context, err, want)
		}
	}

	if _, err := planLengths(t, 8192, completionRecord, counts, "sequence_len=1024"); err != nil {
		t.Error(err)
	}
}

func TestASlowOrLargeJobNamesAShorterLength(t *testing.T) {
	p, err := planLengths(t, 8192, completionRecord, map[int]int{100: 15, 2000: 3, 4000: 2})
	if err != nil {
		t.Fatal(err)
	}

	want := "sequence_len: 1024, which drops 25.0 % of the records"
	if got := SlowLengthAdvice(backend.CPU, p); !strings.HasSuffix(got, want) {
		t.Errorf("advice %q, want one that ends with %q", got, want)
	}
	if got := SlowLengthAdvice(backend.CUDA, p); got != "" {
		t.Errorf("advice %q for a GPU, want none", got)
	}

	j := NewPlan(p.Spec, p.Base)
	j.Kind = backend.CPU
	j.ReinitWeights = true // the base model has no weights
	needed, _ := j.Predict().Host()

	for memory, want := range map[int64]string{
		needed - 1: "sequence_len: 2048, which drops 10.0 % of the records",
		1 << 20:    "", // no length helps
	} {
		check := func(j Plan) error { return j.Check(memory) }
		err := j.AdviseLength(check(j), p, check)
		if _, got, _ := strings.Cut(err.Error(), "the job fits with "); got != want {
			t.Errorf("with %d bytes: error %q, want the advice %q", memory, err, want)
		}
	}
}
