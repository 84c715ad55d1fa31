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
type size struct{ width, layers, rows, tokens, steps int }

// A job for a real device keeps it busy. The others finish in seconds.
var (
	deviceSize = size{width: 1024, layers: 8, rows: 4, tokens: 512, steps: 12}
	hostSize   = size{width: 64, layers: 2, rows: 2, tokens: 32, steps: 6}
)

const lanes = 4

func (d *doctor) trainTwice(ctx context.Context, c backend.Choice) {
	s := hostSize
	if c.Kind == backend.CUDA || c.Kind == backend.TPU {
		s = deviceSize
	}
	d.say("job",
		fmt.Sprintf("all weights of a Llama, from random values, %d wide and %d deep; %d steps of %d x %d tokens; bf16: %t",
			s.width, s.layers, s.steps, lanes*s.rows, s.tokens, c.HasBF16()))
	dir, err := os.MkdirTemp("", "carillon-doctor-")
	if err == nil {
		err = s.writeInputs(dir)
	}
	var digests []string
	for _, name := range []string{"first", "second"} {
		var last result
		if err == nil {
			last, err = d.train(ctx, c, dir, s.settings(filepath.Join(dir, name), c.HasBF16()))
		}
		if !d.check(name+" run", last.String(), err) {
			d.say("logs", filepath.Join(dir, name, run.LogDir))
			return
		}
		digests = append(digests, last.digest)
	}
	if digests[0] != digests[1] {
		err = errors.New("the digests differ: this backend is not deterministic, so nodes cannot replace each other")
	}
	d.check("same bits", "yes", errors.Join(err, os.RemoveAll(dir)))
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

// train trains without a result, so that this process never opens the device.
func (d *doctor) train(ctx context.Context, c backend.Choice, dir string, settings []string) (result, error) {
	env := carillon.Env{Backend: c.Name, Offline: d.env.Offline}
	d.env.Progress("training", 0, 0)
	recipe, err := carillon.NewRecipe(dir, carillon.Dataset{Path: filepath.Join(dir, dataFile)}).With(settings...)
	if err != nil {
		return result{}, err
	}
	p, err := carillon.NewPlan(ctx, env, recipe)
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
	return result{last.Digest, last.Loss, speeds[len(speeds)/2]}, nil
}

func (s size) settings(out string, bf16 bool) []string {
	return append(strings.Fields(fmt.Sprintf(
		"method=full reinit_weights=true val_set_size=0 watch=none lanes=%d micro_batch_size=%d sequence_len=%d max_steps=%d bf16=%t",
		lanes, s.rows, s.tokens, s.steps, bf16)), "output_dir="+out)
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
