package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon"
	"carillon/internal/durable"
	"carillon/model/backend"
	"carillon/run"
)

// size is the size of the test job, which trains all weights of a Llama.
type size struct {
	width, layers, rows, tokens, steps int

	copyBytes int // of a copy whose rate is measured
}

// The large job keeps a real device busy. The small one finishes in seconds anywhere.
var (
	largeSize = size{width: 1024, layers: 8, rows: 4, tokens: 512, steps: 12, copyBytes: 256e6}
	smallSize = size{width: 64, layers: 2, rows: 2, tokens: 32, steps: 6, copyBytes: 1e6}
)

// largeJobMemory is the device memory below which the large job would mostly be offloaded, or would not fit, in bytes.
const largeJobMemory = 1e9

// sizeFor returns the size of the test job for a backend.
func sizeFor(c backend.Choice) size {
	isReal := c.Kind == backend.CUDA || c.Kind == backend.TPU
	hasRoom := c.Memory == 0 || c.Memory >= largeJobMemory // 0: it is not known
	if isReal && hasRoom {
		return largeSize
	}
	return smallSize
}

const lanes = 4

// testJob is the test job on a backend.
type testJob struct {
	size
	choice backend.Choice
	dir    string // has its inputs and runs
	digest string // of its first run
	keep   bool   // dir stays, because a run has failed
}

func (d *doctor) testTraining(ctx context.Context, c backend.Choice, o Options) {
	j := &testJob{size: sizeFor(c), choice: c}
	var err error
	if j.dir, err = os.MkdirTemp("", "carillon-doctor-"); err == nil {
		err = j.writeInputs(j.dir)
	}
	text := fmt.Sprintf("all weights of a Llama, from random values, %d wide and %d deep; %d steps of %d x %d tokens; bf16: %t",
		j.width, j.layers, j.steps, lanes*j.rows, j.tokens, c.HasBF16())
	if !d.check("job", text, err) {
		return
	}
	j.keep = !d.trainTwice(ctx, j)
	if o.Full && j.digest != "" && backend.IsDevice(c.Kind) {
		d.vary(ctx, j)
		d.trace(ctx, j, o.Trace)
		d.measure(ctx, j)
	}
	if j.keep {
		d.say("logs", filepath.Join(j.dir, "*", run.LogDir))
	} else {
		_ = os.RemoveAll(j.dir) // it is among the temporary files
	}
}

// trainTwice reports whether two runs end with the same digest.
func (d *doctor) trainTwice(ctx context.Context, j *testJob) bool {
	first, err := d.train(ctx, j, "first", nil)
	if !d.check("first run", first.String(), err) {
		return false
	}
	j.digest = first.digest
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
	tokensPerSecond float64 // the median of the steps
}

func (r result) String() string {
	return fmt.Sprintf("digest %.16s, loss %.4f, %.0f tokens/s", r.digest, r.loss, r.tokensPerSecond)
}

// train trains without a result, so that this process does not open the device. devices is as in carillon.Env.
func (d *doctor) train(ctx context.Context, j *testJob, name string, devices []int) (result, error) {
	env := carillon.Env{Backend: j.choice.Name, Devices: devices, Offline: d.env.Offline}
	d.env.Progress("training", 0, 0)
	p, err := j.plan(ctx, env, name)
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
	if err != nil || len(curve) == 0 {
		return result{}, cmp.Or(err, errors.New("no step was run"))
	}
	var speeds []float64
	for _, step := range curve {
		speeds = append(speeds, step.TokensPerSecond)
	}
	slices.Sort(speeds)
	last := curve[len(curve)-1]
	return result{digest: last.Digest, loss: last.Loss, tokensPerSecond: speeds[len(speeds)/2]}, nil
}

// plan plans a run of the job with a name, and with changes to its settings.
func (j *testJob) plan(ctx context.Context, env carillon.Env, name string, changes ...string) (*carillon.Plan, error) {
	settings := strings.Fields(fmt.Sprintf(
		"method=full reinit_weights=true val_set_size=0 watch=none lanes=%d micro_batch_size=%d length_buckets=%d max_steps=%d bf16=%t",
		lanes, j.rows, j.tokens, j.steps, j.choice.HasBF16()))
	settings = append(settings, "output_dir="+filepath.Join(j.dir, strings.ReplaceAll(name, " ", "-")))
	recipe, err := carillon.NewRecipe(j.dir, carillon.Dataset{Path: filepath.Join(j.dir, dataFile)}).With(append(settings, changes...)...)
	if err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, env, recipe)
}

const dataFile = "texts.jsonl"

// writeInputs writes the model, whose tokens are the ten digits and EOS, and texts of digits that fill a row.
func (s size) writeInputs(dir string) (err error) {
	var texts strings.Builder
	for i := range lanes * s.rows * s.steps {
		fmt.Fprintf(&texts, "{\"text\": \"%.*s\"}\n", s.tokens-1, strings.Repeat(fmt.Sprint(i), s.tokens))
	}
	for name, text := range map[string]string{
		dataFile: texts.String(),
		"config.json": fmt.Sprintf(`{"model_type": "llama", "vocab_size": 16, "hidden_size": %d, "intermediate_size": %d, "num_hidden_layers": %d,
			"num_attention_heads": %d, "max_position_embeddings": %d}`, s.width, 4*s.width, s.layers, s.width/64, s.tokens),
		"tokenizer.json": `{"added_tokens": [{"id": 10, "content": "</s>", "special": true}], "model": {"type": "BPE", "merges": [], "unk_token": "</s>",
			"vocab": {"0": 0, "1": 1, "2": 2, "3": 3, "4": 4, "5": 5, "6": 6, "7": 7, "8": 8, "9": 9, "</s>": 10}}}`,
		"tokenizer_config.json": `{"eos_token": "</s>", "add_bos_token": false}`,
	} {
		err = errors.Join(err, durable.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return err
}
