package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"carillon/cluster/launch"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/export"
	"carillon/model/infer"
	"carillon/report"
)

// result is a run that has ended, on its way to a report.
type result struct{ report.Run }

// readResult reads what a run has left. base is the folder of its base model, which the recipe may name
// as the hub does.
func readResult(res launch.Result, base string) (*result, error) {
	r, err := report.Read(res)
	r.Spec.BaseModel = base
	_, r.Width = model.Shape(base)
	return &result{r}, err
}

// measure evaluates a classifier or a regression on what is held out, and compares a language model with its base.
func (f trainFlags) measure(cmd *cobra.Command, r *result) error {
	if r.Stopped || r.HeldOutLoss == nil {
		return nil
	}
	v := newView(cmd.ErrOrStderr(), 0)
	defer v.end()
	v.Progress("evaluating the result", 0, 0)
	be, err := backend.Open(cmd.Context(), f.backendOptions(cmd, r.Spec))
	if err != nil {
		return err
	}
	defer be.Close()
	if !isLabelled(r.Task) {
		return r.compareWithBase(cmd.Context(), be, f.answerFlags(cmd, r.Task))
	}
	row, err := r.evaluate(cmd.Context(), be, evalFlags{}, true)
	if err == nil {
		r.HeldOut = &row.loss
	}
	return err
}

// answerFlags says how many examples a language model answers, and how long.
func (f trainFlags) answerFlags(cmd *cobra.Command, task string) evalFlags {
	switch {
	case task == job.MaskedLM:
		return evalFlags{}
	case cmd.Flags().Changed("answers"):
		return evalFlags{answers: f.answers}
	}
	return evalFlags{answers: f.answers, samples: true}
}

// compareWithBase evaluates the base model, and lets it and the trained one answer.
func (r *result) compareWithBase(ctx context.Context, be *backend.Backend, f evalFlags) error {
	before, err := r.evaluate(ctx, be, f, false)
	if err != nil {
		return err
	}
	if r.BaseLoss = cmp.Or(r.BaseLoss, new(before.loss.Mean())); len(before.answers) == 0 {
		return nil
	}
	after, err := r.evaluate(ctx, be, f, true)
	if err != nil {
		return err
	}
	for i, a := range after.answers {
		r.Samples = append(r.Samples, report.Sample{Prompt: a.Prompt, Reference: a.Reference, Before: before.answers[i].Answer, After: a.Answer})
	}
	if t := scoreAnswers(after.answers); !f.samples {
		r.Summary = fmt.Sprintf("%d answers: exact match %.4f, F1 of words %.4f, ROUGE-L %.4f; they are in %s\n", len(after.answers), t.Exact, t.TokenF1, t.RougeL, report.PageFile)
	}
	return nil
}

// evaluate evaluates the trained model, or the base model.
func (r *result) evaluate(ctx context.Context, be *backend.Backend, f evalFlags, trained bool) (evalRow, error) {
	spec, adapters := r.Spec, []infer.Adapter{{Dir: r.Export}}
	switch {
	case !trained:
		spec = spec.WithMethod(job.Spec{})
		adapters, spec.InitFrom, spec.InitSHA256 = []infer.Adapter{{Name: infer.Base}}, "", ""
	case job.MethodNamed(spec.Method).WholeModel:
		spec.BaseModel, spec.ReinitWeights, adapters = r.Export, false, nil
	}
	if trained && !isLabelled(r.Task) {
		spec.EvalExamples = 1 // the run knows the loss; only the answers are new
	}
	if r.Spec.Method != "feature" {
		f.shard = filepath.Join(r.OutputDir, launch.DataFile)
	}
	e, err := f.open(ctx, be, spec)
	if err != nil {
		return evalRow{}, err
	}
	rows, err := e.evaluate(ctx, adapters)
	if err != nil {
		return evalRow{}, err
	}
	return rows[0], nil
}

// judge measures a result, and writes its report. The model is there even if it cannot be measured.
func (f trainFlags) judge(cmd *cobra.Command, r *result) error {
	if err := f.measure(cmd, r); err != nil {
		cmd.PrintErrln("the result is not evaluated:", err)
	}
	return r.writeReport()
}

// writeReport writes the run's page, loss curve and TensorBoard's file.
func (r *result) writeReport() error {
	r.Summary += r.Verdict()
	return report.Write(r.Run)
}

// facts returns the metrics of a classifier or a regression for --json.
func (r *result) facts() map[string]any {
	if r.HeldOut == nil {
		return nil
	}
	_, facts := describeLoss(*r.HeldOut)
	return facts
}

// printVerdict says how good the model is, how to use it, and where to read more.
func (r *result) printVerdict(cmd *cobra.Command) error {
	if r.Stopped {
		return nil
	}
	_, err := io.WriteString(cmd.OutOrStdout(), r.Summary)
	cmd.PrintErrf("use it: %s\nmore about the run: %s\n", r.useCommand(), filepath.Join(r.OutputDir, report.PageFile))
	return err
}

// useCommand returns a command that uses the model.
func (r *result) useCommand() string {
	model := "--adapter " + shellescape.Quote(r.Export)
	if job.MethodNamed(r.Spec.Method).WholeModel {
		model = "--base " + shellescape.Quote(r.Export)
	}
	switch {
	case isLabelled(r.Task):
		return "carillon predict " + model + " FILE --out predicted.csv"
	case r.Task == job.MaskedLM:
		return "carillon train FILE --base MODEL, with the merged model (carillon merge) as MODEL"
	}
	if input, _ := export.ReadInputFormat(r.Export); input.IsChat() { // the recipe does not say
		return "carillon chat " + model
	}
	return "carillon predict " + model + " TEXT"
}
