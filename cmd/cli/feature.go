package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/launch"
	"carillon/feature"
	"carillon/job"
	"carillon/model/backend"
	"carillon/objstore/open"
)

// runFeature trains with method feature, in this process.
func (f trainFlags) runFeature(cmd *cobra.Command, cfg launch.Config) error {
	if f.drill != "" || f.resume {
		return usage(cmd, "--drill and --resume do not apply to method feature, which uses its cached results by itself")
	}
	if _, err := open.Absolute(cfg.Spec.Store); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	if !open.IsLocal(cfg.Spec.Store) {
		return fmt.Errorf("store: %s; method feature caches its results in a folder: name a folder, or leave the key out", cfg.Spec.Store)
	}
	v := newView(cmd.ErrOrStderr(), cfg.Spec.LoggingSteps)
	defer v.end()
	be, err := backend.Open(cmd.Context(), f.backendOptions(cmd, cfg.Spec))
	if err != nil {
		return err
	}
	defer be.Close()
	v.Note("backend: " + be.Why())
	r, err := f.fitFeature(cmd, be, cfg, v)
	if err != nil {
		return err
	}
	v.end()
	return f.showFeature(cmd, cfg, r)
}

// showFeature is showResult for method feature.
func (f trainFlags) showFeature(cmd *cobra.Command, cfg launch.Config, fit feature.Result) error {
	r, err := readResult(launch.Result{
		Job: cfg.Job, Task: fit.Task, Loss: fit.TrainLoss, Seconds: fit.EncodeSeconds + fit.FitSeconds, OutputDir: fit.OutputDir, Export: fit.Export,
	}, cfg.Spec.BaseModel)
	if err != nil {
		return err
	}
	if fit.HeldOut > 0 {
		r.HeldOutLoss = &fit.Loss
		if !isLabelled(fit.Task) {
			r.BaseLoss = &fit.BaseLoss
		}
	}
	if err := f.judge(cmd, r); err != nil {
		return err
	}
	if f.json {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(fit)
	}
	return cmp.Or(printFeature(cmd.OutOrStdout(), fit), r.printVerdict(cmd))
}

// fitFeature encodes the examples, in as many processes as the recipe has nodes, and trains
// on the result.
func (f trainFlags) fitFeature(cmd *cobra.Command, be *backend.Backend, cfg launch.Config, v *view) (feature.Result, error) {
	s, err := feature.Open(cmd.Context(), be, cfg.Spec, v.Progress)
	if err != nil {
		return feature.Result{}, err
	}
	defer s.Close()
	s.Distribute(
		func(ctx context.Context, share feature.Share) error {
			return encodeShare(ctx, cfg.Command[0], share, be.Choice())
		},
		func(err error) { v.Note(err.Error()) },
	)
	if chosen := s.Spec().Chosen(); chosen != "" {
		v.Note("settings for this data and model: " + chosen)
	}
	r, err := s.Train(cmd.Context())
	if err != nil {
		return r, err
	}
	return r, launch.WriteRecipe(r.OutputDir, cfg.Job, s.Spec())
}

// encodeShare encodes a share of the examples in another process.
func encodeShare(ctx context.Context, exe string, share feature.Share, c backend.Choice) error {
	encoded, err := json.Marshal(share)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, exe, append([]string{"encode", "--part", string(encoded)}, c.Flags()...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if _, err := cmd.StdinPipe(); err != nil { // the child ends when this pipe closes, that is, with this process
		return err
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

// encodeCommand is the hidden verb of the processes that encodeShare starts.
func encodeCommand() *cobra.Command {
	return processCommand("encode", "A process that encodes texts as vectors", feature.Command)
}

// printFeature prints the result for people.
func printFeature(w io.Writer, r feature.Result) error {
	if r.Task == job.CausalLM || r.Task == job.Seq2SeqLM {
		_, err := fmt.Fprintf(w, "encoded %d of %d tokens in %.1f s, trained an output layer in %.1f s: loss %.4f -> %.4f nats per token on %d held-out tokens\n%s\n",
			r.Encoded, r.Rows, r.EncodeSeconds, r.FitSeconds, r.BaseLoss, r.Loss, r.HeldOut, r.Export)
		return err
	}
	quality := fmt.Sprintf("accuracy %.4f in cross-validation", r.CrossValidated)
	heldOut := fmt.Sprintf(", accuracy %.4f on %d held-out examples", r.Accuracy, r.HeldOut)
	if r.Task == job.Regression {
		quality = fmt.Sprintf("mean squared error %.6g in cross-validation", r.CrossValidated)
		heldOut = fmt.Sprintf(", %.6g on %d held-out examples", r.Loss, r.HeldOut)
	}
	if r.HeldOut == 0 {
		heldOut = ""
	}
	_, err := fmt.Fprintf(w, "encoded %d of %d examples in %.1f s, trained in %.1f s: %s with C %g, %s%s\n%s\n",
		r.Encoded, r.Rows, r.EncodeSeconds, r.FitSeconds, r.Classifier, r.C, quality, heldOut, r.Export)
	return err
}
