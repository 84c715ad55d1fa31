package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/model/export"
	"carillon/run"
	"carillon/run/report"
)

// exportFlags are the flags of export.
type exportFlags struct {
	storeFlags
	base, out, gguf, identity string

	record *run.Run // of --run; nil: there is none
}

func exportCommand() *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:   "export (--run OUTPUT_DIR | --store ADDRESS --out DIR)",
		Short: "Writes a run's newest checkpoint as a PEFT adapter or a Hugging Face model",
		Long: `Writes a run's newest checkpoint as a directory that other programs can load: a Hugging Face
model for methods full and bitfit, an adapter in the format of PEFT or AdapterHub for the
others. Prints the SHA-256 of the weights, which depends only on the job, not on the machines
that trained it.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.export(cmd) },
	}
	f.add(cmd)
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model`, if it has moved since training")
	cmd.Flags().StringVar(&f.out, "out", "", "`directory` to create (default: adapter or model in the run's directory)")
	cmd.Flags().StringVar(&f.identity, "identity", "",
		"refuse a checkpoint whose job identity does not begin with these `digits` (carillon status prints them)")
	ggufFlag(cmd, &f.gguf)
	return cmd
}

func (f exportFlags) export(cmd *cobra.Command) error {
	if err := checkGGUF(cmd, f.gguf); err != nil {
		return err
	}
	if f.run == "" && f.store != "" {
		if err := required(cmd, "out"); err != nil {
			return err
		}
	}
	store, id, err := f.open(cmd)
	if err != nil {
		return err
	}
	m, err := checkpoint.Latest(cmd.Context(), store, id)
	if err != nil {
		return err
	}
	var spec job.Spec
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return fmt.Errorf("checkpoint %s: its spec: %w", m.Name(), err)
	}
	if r, err := run.Open(f.run); f.run != "" && err == nil {
		f.record = r
	}
	if err := f.checkJob(m); err != nil {
		return err
	}
	out, err := f.outputDir(spec)
	if err != nil {
		return err
	}
	if err := locate(cmd, &f.base); err != nil {
		return err
	}
	env, v := envFlags{}.env(cmd)
	j := export.Job{ID: m.Job, Identity: m.Identity, State: f.chosenState(cmd, m.Step, spec), Progress: env.Progress}
	r, err := export.FromStore(cmd.Context(), store, j, out, f.base)
	v.end()
	if errors.Is(err, export.ErrBaseMoved) && f.findBase(cmd) {
		r, err = export.FromStore(cmd.Context(), store, j, out, f.base)
		v.end()
	}
	if err != nil {
		return err
	}
	if err := f.keepThreshold(cmd, out, r.SHA256, spec); err != nil {
		return err
	}
	if f.out == "" {
		if err := run.RecordExport(out, r.SHA256); err != nil {
			return err
		}
	}
	if _, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: step %d, sha256 %s\n", out, r.Step, r.SHA256); err != nil {
		return err
	}
	if note := report.PooledNote(out); note != "" {
		cmd.PrintErrln(note)
	}
	if r.Newest.Mixed {
		cmd.PrintErrln(report.NotReproducible)
	}
	errGGUF := writeGGUF(cmd, out, f.gguf) // first, because it is one of the files that are hashed
	return errors.Join(errGGUF, f.writeReference(cmd, out, spec))
}

// keepThreshold gives an export the run's threshold, if that was chosen for the same weights.
func (f exportFlags) keepThreshold(cmd *cobra.Command, out, sha256 string, spec job.Spec) error {
	if r := f.record; r != nil && r.AdapterSHA256 == sha256 && r.Threshold > 0 {
		return export.WriteThreshold(out, r.Threshold)
	}
	if spec.ChoosesThreshold() && spec.TaskType.HasLabelLists() {
		cmd.PrintErrf("warning: this export has the threshold %g; a better one is chosen when the job is resumed to its end\n",
			job.DefaultThreshold)
	}
	return nil
}

// writeReference gives the export the probes that its recipe names.
func (f exportFlags) writeReference(cmd *cobra.Command, out string, spec job.Spec) error {
	base := cmp.Or(f.base, spec.BaseModel)
	if spec.ExportsFullModel() {
		base = ""
	}
	return envFlags{offline: true}.writeReference(cmd, out, base, carillon.Probes{File: spec.Probes})
}

// chosenState returns the checkpoint that the run has chosen by its score, or "".
func (f exportFlags) chosenState(cmd *cobra.Command, newestStep uint64, spec job.Spec) string {
	if r := f.record; r != nil && r.Choice != nil && r.Steps == newestStep {
		return r.Choice.Best().Checkpoint
	}
	if spec.ChoosesByScore() {
		cmd.PrintErrf("warning: this is the state with the lowest validation loss; "+
			"the job's states are scored by %s when it is resumed to its end\n", cmp.Or(spec.MetricForBestModel, "the task's metric"))
	}
	return ""
}

// findBase sets the base model to the one that the run names. A checkpoint names a folder, which may have been in a cache.
func (f *exportFlags) findBase(cmd *cobra.Command) (found bool) {
	if f.record == nil {
		return false
	}
	recipe, err := f.record.Settings()
	f.base = recipe.Spec().BaseModel
	return err == nil && locate(cmd, &f.base) == nil
}

// checkJob returns an error if the checkpoint belongs to a different job than the flags specify.
func (f exportFlags) checkJob(m checkpoint.Manifest) error {
	if r := f.record; r != nil && r.Identity != m.Identity {
		return fmt.Errorf("the run in %s: %w", f.run, m.CheckIdentity(r.Identity))
	}
	if !strings.HasPrefix(m.Identity, f.identity) {
		return m.CheckIdentity(f.identity)
	}
	return nil
}

// outputDir returns the directory to create.
func (f exportFlags) outputDir(spec job.Spec) (string, error) {
	switch {
	case f.gguf != "" && !spec.ExportsFullModel():
		return "", fmt.Errorf("--gguf %s: method %s gives an adapter, and llama.cpp needs a full model: "+
			"export without --gguf, then run carillon merge --adapter ADAPTER --out DIR --gguf %[1]s", f.gguf, spec.Method)
	case f.out != "":
		return f.out, nil
	}
	return filepath.Join(f.run, run.ExportDir(spec)), nil
}
