package gpu

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job/tasks"
	"carillon/run"
)

// tiny returns the config.json of a model with one layer. keys are further keys, which may replace those here. The initial
// weights are large, so that each layer changes the loss.
func tiny(modelType string, keys ...string) string {
	const common = `"vocab_size": 260, "hidden_size": 16, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2,
		"max_position_embeddings": 64, "initializer_range": 0.2, "eos_token_id": 259`
	return fmt.Sprintf(`{"model_type": %q, %s}`, modelType, strings.Join(slices.Insert(keys, 0, common), ", "))
}

// writeBase writes a base model with random weights and a tokenizer of 260 tokens, and returns its directory.
func writeBase(t *testing.T, config string) string {
	t.Helper()
	dir := t.TempDir()
	check(t, infertest.Make(backendtest.Go(t), dir, config, infertest.Vocab, 1))
	return dir
}

// records has a record for each task. In it, # stands for the record's number, and ? for 0 or 1.
var records = map[tasks.Task]string{
	tasks.CausalLM:   answer,
	tasks.Seq2SeqLM:  answer,
	tasks.MaskedLM:   `{"text": "bell # rose"}`,
	tasks.SeqCls:     `{"text": "# is ?", "label": "class?"}`,
	tasks.MultiLabel: `{"text": "# is ?", "labels": ["any", "class?"]}`,
	tasks.TokenCls:   `{"tokens": ["#", "is", "?"], "ner_tags": ["O", "O", "B-CLASS?"]}`,
	tasks.Regression: `{"text": "# is ?", "label": ?.#}`,
	tasks.Embedding:  triplet,
	tasks.Reranker:   triplet,
	tasks.Similarity: `{"sentence1": "# is", "sentence2": "it is #", "score": ?.#}`,
	tasks.Reward:     preference,
	tasks.DPO:        preference,
	tasks.SimPO:      preference,
	tasks.ORPO:       preference,
	tasks.GRPO:       `{"prompt": "# is", "answer": "?"}`,
}

const (
	answer     = `{"prompt": "# is", "completion": " no ?"}`
	triplet    = `{"query": "# is", "pos": "is #", "neg": ["no #"]}`
	preference = `{"prompt": "# is", "chosen": " yes ?", "rejected": " no"}`
)

// writeRecords writes a file of 24 records, in which it replaces the placeholders # and ?, and returns its path.
func writeRecords(t *testing.T, record string) string {
	t.Helper()
	var text strings.Builder
	for i := range 24 {
		fmt.Fprintln(&text, strings.NewReplacer("#", strconv.Itoa(i), "?", strconv.Itoa(i%2)).Replace(record))
	}

	path := filepath.Join(t.TempDir(), "data.jsonl")
	check(t, os.WriteFile(path, []byte(text.String()), 0o644))
	return path
}

// tinyJob is a recipe, and changes to it.
type tinyJob struct {
	recipe string   // path of the recipe
	set    []string // changes, as key=value
}

// newJob returns a job that trains LoRA for two steps of two lanes, on a new base model with the given config.json. The
// job has one length bucket and evaluates nothing, so that it compiles few programs.
func newJob(t *testing.T, config string, task tasks.Task, set ...string) tinyJob {
	t.Helper()
	base := writeBase(t, config)
	if task == tasks.MaskedLM {
		const special = `{"mask_token": "[MASK]", "pad_token": "[PAD]"}`
		check(t, tokenizertest.Write(base, "the bell", infertest.Vocab, "[MASK]", "[PAD]"))
		check(t, os.WriteFile(filepath.Join(base, "tokenizer_config.json"), []byte(special), 0o644))
	}

	recordType := ""
	if task.HasLabelLists() {
		recordType = string(task)
	}
	text := fmt.Sprintf(`base_model: %q
datasets: [{path: %q, type: %q}]
method: lora
val_set_size: 0
watch: none
length_buckets: [16]
lanes: 2
micro_batch_size: 2
max_steps: 2
learning_rate: 0.01
lr_scheduler: constant
`, base, writeRecords(t, records[task]), recordType)

	path := filepath.Join(t.TempDir(), "recipe.yaml")
	check(t, os.WriteFile(path, []byte(text), 0o644))
	return tinyJob{recipe: path}.with("task_type=" + string(task)).with(set...)
}

// with returns the job with further changes.
func (j tinyJob) with(set ...string) tinyJob {
	j.set = slices.Concat(j.set, set)
	return j
}

// tryToTrain runs carillon train with further flags. It returns the run's directory, and the command's output and error.
func (m machine) tryToTrain(j tinyJob, flags ...string) (dir, output string, err error) {
	dir = filepath.Join(m.t.TempDir(), "run")
	output, err = m.carillon(append(m.trainArgs(j, dir), flags...)...)
	return dir, output, err
}

func (m machine) trainArgs(j tinyJob, dir string) []string {
	args := []string{"train", j.recipe, "--backend", m.backend, "--out", dir, "--spot", "off"}
	for _, change := range j.set {
		args = append(args, "--set", change)
	}
	return args
}

// outcome is a finished run. Its Digest is that of the last step.
type outcome struct {
	*run.Run
	output string    // the output of carillon train
	log    string    // the log of node n1
	losses []float64 // the loss of each step, followed by the validation loss if there is one
	norms  []float64 // the gradient norm of each step
}

// train trains a job, which must succeed.
func (m machine) train(j tinyJob, flags ...string) outcome {
	m.t.Helper()
	dir, output, err := m.tryToTrain(j, flags...)
	return m.outcomeOf(dir, output, err)
}

// resume continues a stopped run, which must succeed.
func (m machine) resume(dir string, flags ...string) outcome {
	m.t.Helper()
	output, err := m.carillon(append([]string{"train", dir, "--resume", "--backend", m.backend, "--spot", "off"}, flags...)...)
	return m.outcomeOf(dir, output, err)
}

func (m machine) outcomeOf(dir, output string, err error) outcome {
	m.t.Helper()
	log, _ := os.ReadFile(filepath.Join(dir, run.LogDir, "n1.log")) // A fitted classifier has no node, and so no log.
	if err != nil {
		m.t.Fatalf("train on %s: %v\n%s\nThe log of n1:\n%s", m.backend, err, output, log)
	}

	r, err := run.Open(dir)
	check(m.t, err)
	curve, err := r.Curve()
	check(m.t, err)

	o := outcome{Run: r, output: output, log: string(log)}
	for _, step := range curve {
		o.losses = append(o.losses, step.Loss)
		o.norms = append(o.norms, step.GradNorm)
	}
	if r.ValidationLoss != nil {
		o.losses = append(o.losses, *r.ValidationLoss)
	}
	return o
}

// logged returns the number that the first group of a regular expression matches in the node's log.
func (o outcome) logged(t *testing.T, pattern string) int64 {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(o.log)
	if match == nil {
		t.Fatalf("the node's log has no match for %s:\n%s", pattern, o.log)
	}

	n, err := strconv.ParseInt(match[1], 10, 64)
	check(t, err)
	return n
}

// checkSameBits checks that two runs have ended in the same state, and exported the same weights.
func checkSameBits(t *testing.T, got, want outcome) {
	t.Helper()
	if got.Digest == "" || got.Digest != want.Digest || got.AdapterSHA256 != want.AdapterSHA256 {
		t.Errorf("digest %.16s and sha256 %.16s after the losses %v; want %.16s and %.16s after %v",
			got.Digest, got.AdapterSHA256, got.losses, want.Digest, want.AdapterSHA256, want.losses)
	}
}

// checkNear checks that no number differs from its reference by more than a fraction of the largest reference.
func checkNear(t *testing.T, what string, got, want []float64, tolerance float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}

	var furthest, largest float64
	for i := range want {
		furthest = max(furthest, math.Abs(got[i]-want[i]))
		largest = max(largest, math.Abs(want[i]))
	}

	// If all numbers are 0, which would prove nothing, the quotient is NaN and the check fails.
	off := furthest / largest
	if !(off <= tolerance) {
		t.Errorf("%s: %v, want %v; that is off by %.1e, and the tolerance is %.0e", what, got, want, off, tolerance)
		return
	}
	t.Logf("%s: off by %.1e", what, off)
}
