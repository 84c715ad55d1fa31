package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon"
	"carillon/backend"
	"carillon/internal/durable"
	"carillon/run"
)

// size is the size of the test job, which trains all weights of a Llama.
type size struct {
	width, layers, rows, tokens, steps int

	copyBytes int // size of the transfers that measure the bandwidth to and from the device
}

// The large job keeps a real device busy. The small one finishes in seconds anywhere.
var (
	largeSize = size{width: 1024, layers: 8, rows: 4, tokens: 512, steps: 12, copyBytes: 256e6}
	smallSize = size{width: 64, layers: 2, rows: 2, tokens: 32, steps: 6, copyBytes: 1e6}
)

// largeJobMemory is the minimum device memory for largeSize, in bytes. With less, the job would be mostly offloaded, or not fit.
const largeJobMemory = 1e9

// sizeFor returns the size of the test job for a backend.
func sizeFor(c backend.Choice) size {
	isReal := c.Kind == backend.CUDA || c.Kind == backend.TPU
	hasRoom := c.Memory == 0 || c.Memory >= largeJobMemory // Memory is 0 if it is unknown.
	if isReal && hasRoom {
		return largeSize
	}
	return smallSize
}

const lanes = 4

// testJob is the job that the doctor trains repeatedly, to check that a backend always gives the same digest.
type testJob struct {
	size
	choice backend.Choice
	dir    string // temporary directory for the inputs and the runs
	digest string // digest of the first run
	keep   bool   // whether to keep dir, because a run has failed

	canShard bool // whether the job is large enough to keep its optimizer state on the devices
}

func (d *doctor) testTraining(ctx context.Context, c backend.Choice, o Options) {
	j := &testJob{size: sizeFor(c), choice: c}
	err := j.prepare()

	text := fmt.Sprintf("all weights of a Llama, from random values, %d wide and %d deep; %d steps of %d x %d tokens; bf16: %t",
		j.width, j.layers, j.steps, lanes*j.rows, j.tokens, c.HasBF16())
	if !d.check("job", text, err) {
		return
	}

	if !d.trainTwice(ctx, j) {
		j.keep = true
	}
	if o.Full && j.digest != "" && backend.IsDevice(c.Kind) {
		d.vary(ctx, j)
		d.trace(ctx, j, o.Trace)
		d.measure(ctx, j)
	}

	if j.keep {
		d.say("logs", filepath.Join(j.dir, "*", run.LogDir))
	} else {
		_ = os.RemoveAll(j.dir) // A leftover temporary directory does no harm.
	}
}

// prepare creates the job's directory, and writes the model and the data into it.
func (j *testJob) prepare() error {
	dir, err := os.MkdirTemp("", "carillon-doctor-")
	if err != nil {
		return err
	}

	if err := j.writeInputs(dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}

	j.dir = dir
	return nil
}

// trainTwice trains the job twice, and reports whether both runs give the same digest. It stores the first in j.digest.
func (d *doctor) trainTwice(ctx context.Context, j *testJob) bool {
	first, err := d.train(ctx, j, "first", nil)
	if !d.check("first run", first.String(), err) {
		return false
	}
	j.digest = first.digest
	if first.placement != "" {
		d.say("placement", first.placement)
	}
	j.canShard = first.placement != "" && j.choice.Kind != backend.TPU

	second, err := d.train(ctx, j, "second", nil)
	if !d.check("second run", second.String(), err) {
		return false
	}

	if second.digest != j.digest {
		err = errors.New("the digests differ: this backend is not deterministic, so nodes cannot replace each other")
	}
	return d.check("same bits", "yes", err)
}

// result is the outcome of a training run.
type result struct {
	digest          string
	loss            float64
	tokensPerSecond float64 // median over the steps
	placement       string  // where the node has kept the optimizer state, and why; "" if it had no choice
}

func (r result) String() string {
	return fmt.Sprintf("digest %.16s, loss %.4f, %.0f tokens/s", r.digest, r.loss, r.tokensPerSecond)
}

// train runs the test job on the given devices, or on all if devices is nil, with changes to its recipe. Training happens
// in child processes.
// Export and evaluation are skipped, because they would open a device in this process too.
func (d *doctor) train(ctx context.Context, j *testJob, name string, devices []int, changes ...string) (result, error) {
	env := carillon.Env{Backend: j.choice.Name, Devices: devices, Offline: d.env.Offline}
	d.env.Progress("training", 0, 0)

	p, err := j.plan(ctx, env, name, changes...)
	if err != nil {
		return result{}, err
	}

	r, err := carillon.Train(ctx, env, p, carillon.TrainOptions{NoResult: true})
	if err != nil {
		return result{}, err
	}
	return resultOf(r)
}

func resultOf(r *carillon.Run) (result, error) {
	curve, err := r.Curve()
	if err != nil {
		return result{}, err
	}
	if len(curve) == 0 {
		return result{}, errors.New("no step was run")
	}

	var speeds []float64
	for _, step := range curve {
		speeds = append(speeds, step.TokensPerSecond)
	}
	slices.Sort(speeds)

	last := curve[len(curve)-1]
	return result{digest: last.Digest, loss: last.Loss, placement: r.Placement, tokensPerSecond: speeds[len(speeds)/2]}, nil
}

// plan plans a run of the test job in the named subdirectory, with changes to its recipe.
func (j *testJob) plan(ctx context.Context, env carillon.Env, name string, changes ...string) (*carillon.Plan, error) {
	settings := strings.Fields(fmt.Sprintf(
		"method=full reinit_weights=true val_set_size=0 watch=none lanes=%d micro_batch_size=%d length_buckets=%d max_steps=%d bf16=%t",
		lanes, j.rows, j.tokens, j.steps, j.choice.HasBF16()))
	settings = append(settings, "output_dir="+filepath.Join(j.dir, strings.ReplaceAll(name, " ", "-")))
	settings = append(settings, changes...)

	dataset := carillon.Dataset{Path: filepath.Join(j.dir, dataFile)}
	recipe, err := carillon.NewRecipe(j.dir, dataset).With(settings...)
	if err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, env, recipe)
}

const dataFile = "texts.jsonl"

// writeInputs writes the model's config, its tokenizer and the dataset. The vocabulary is the ten digits and EOS, and each
// text has exactly s.tokens tokens, including EOS.
func (s size) writeInputs(dir string) (err error) {
	var texts strings.Builder
	for i := range lanes * s.rows * s.steps {
		fmt.Fprintf(&texts, "{\"text\": \"%.*s\"}\n", s.tokens-1, strings.Repeat(fmt.Sprint(i), s.tokens))
	}

	files := map[string]string{
		dataFile: texts.String(),
		"config.json": fmt.Sprintf(`{"model_type": "llama", "vocab_size": 16,
			"hidden_size": %d, "intermediate_size": %d, "num_hidden_layers": %d,
			"num_attention_heads": %d, "max_position_embeddings": %d}`, s.width, 4*s.width, s.layers, s.width/64, s.tokens),
		"tokenizer.json": `{"added_tokens": [{"id": 10, "content": "</s>", "special": true}],
			"model": {"type": "BPE", "merges": [], "unk_token": "</s>",
			"vocab": {"0": 0, "1": 1, "2": 2, "3": 3, "4": 4, "5": 5, "6": 6, "7": 7, "8": 8, "9": 9, "</s>": 10}}}`,
		"tokenizer_config.json": `{"eos_token": "</s>", "add_bos_token": false}`,
	}
	for name, text := range files {
		err = errors.Join(err, durable.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return err
}
