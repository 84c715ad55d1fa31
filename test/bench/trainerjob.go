package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
	runs "carillon/run"
	"carillon/shard"
)

// trainerJob is what test/bench/jobs.py needs to repeat a run with Trainer.
type trainerJob struct {
	Spec       job.Spec    `json:"spec"`
	Trainable  int         `json:"trainable"` // number of trainable parameters
	Steps      [][]example `json:"steps"`
	Validation []example   `json:"validation"`
}

// example is a row without its padding.
type example struct {
	Tokens []int32     `json:"input_ids"`
	Labels any         `json:"labels"`         // a class, or the ids of tokens
	Rows   []shard.Row `json:"rows,omitempty"` // set instead of the fields above if the example is a group of rows, as in DPO
}

// trainerCommand returns the Python command that reads a trainerJob from its input, and runs it with Hugging Face's
// Trainer.
func trainerCommand(ctx context.Context, verb, out string) *exec.Cmd {
	return pythonCommand(ctx, jobsScript, verb, out)
}

// pythonCommand runs a script offline: Carillon has already downloaded the model, and requests to the Hub would only add time.
func pythonCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Getenv(pythonEnv), args...)
	cmd.Env = append(cmd.Environ(), "HF_HUB_OFFLINE=1")
	return cmd
}

// repeatWithTrainer repeats the run in a directory on the same batches, and prints the validation loss.
func repeatWithTrainer(ctx context.Context, dir string) error {
	var text bytes.Buffer
	if err := writeTrainerJob(&text, dir); err != nil {
		return err
	}

	cmd := trainerCommand(ctx, "loss", filepath.Join(dir, "trainer"))
	cmd.Stdin = &text
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// writeTrainerJob writes the job of the run in a directory as JSON.
func writeTrainerJob(w io.Writer, dir string) error {
	t, err := trainerJobOf(dir)
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(t)
}

// trainerJobOf returns the job of the run in a directory. The run need not have ended.
func trainerJobOf(dir string) (*trainerJob, error) {
	r, err := runs.Open(dir)
	if err != nil {
		return nil, err
	}
	spec, err := specOf(r)
	if err != nil {
		return nil, err
	}

	set, err := shard.Open(r.Path(runs.DataFile))
	if err != nil {
		return nil, err
	}
	defer set.Close()

	t := &trainerJob{Spec: spec, Trainable: r.Trainable}
	t.addExamples(set)
	return t, nil
}

// specOf returns a run's settings, including those that its recipe leaves to be derived from the data and the model.
func specOf(r *runs.Run) (job.Spec, error) {
	recipe, err := r.Settings()
	if err != nil {
		return job.Spec{}, err
	}

	var derived []string
	for _, setting := range r.Sources {
		if setting.Chosen || setting.Key == "sequence_len" || setting.Key == "int16" {
			derived = append(derived, setting.Key+"="+setting.Text())
		}
	}

	recipe, err = recipe.With(derived...)
	if err != nil {
		return job.Spec{}, err
	}
	return recipe.Spec(), nil
}

func (t *trainerJob) addExamples(set *shard.Set) {
	var b shard.Batch
	sampler := shard.Sampler(t.Spec.SamplerConfig())
	task := set.Info().Task

	t.Steps = make([][]example, t.Spec.TotalSteps(set.EpochLen()))
	for step := range t.Steps {
		for lane := range sampler.Lanes {
			set.Batch(&b, sampler, uint64(step), lane)
			t.Steps[step] = append(t.Steps[step], examplesOf(&b, task)...)
		}
	}

	for i := range set.EvalBatches(sampler, 0) {
		set.EvalBatch(&b, sampler, 0, i)
		t.Validation = append(t.Validation, examplesOf(&b, task)...)
	}
}

// examplesOf returns copies of a batch's rows.
func examplesOf(b *shard.Batch, task tasks.Task) (all []example) {
	if task.HasGroups() {
		for _, g := range b.Groups {
			all = append(all, example{Rows: g.Rows})
		}
		return all
	}

	for row := range b.Real {
		n := len(trimPadding(b.Mask[row*b.Len:][:b.Len], 0))
		e := example{Tokens: slices.Clone(b.Tokens[row*b.Len:][:n]), Labels: slices.Clone(b.Labels[row*b.Len:][:n])}
		switch task.Output() {
		case tasks.OneClass:
			e.Labels = b.Targets[row]
		case tasks.TargetTokens:
			e.Labels = slices.Clone(trimPadding(b.Targets[row*b.TargetLen:][:b.TargetLen], shard.Ignore))
		case tasks.NextTokens, tasks.MaskedTokens, tasks.ClassSet, tasks.TokenClasses, tasks.Number, tasks.Vector:
			// Keep the per-token labels that were set above.
		}
		all = append(all, e)
	}
	return all
}

// trimPadding returns a row up to its padding.
func trimPadding(row []int32, padding int32) []int32 {
	if i := slices.Index(row, padding); i >= 0 {
		return row[:i]
	}
	return row
}
