package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/run/report"
	"carillon/study/trial"
)

// studyFlags request cross-validation (--folds) or a learning curve (--shares) in addition to the main run.
type studyFlags struct {
	folds  int
	list   string    // the value of --shares
	shares []float64 // the parsed list
}

func (f *studyFlags) add(cmd *cobra.Command) {
	foldsFlag(cmd, &f.folds)
	cmd.Flags().StringVar(&f.list, "shares", "", "`fractions` of the data for a learning curve")
}

func (f *studyFlags) parse(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("shares") {
		if f.shares, err = trial.ParseShares(f.list); err != nil {
			return usage(cmd, "--shares %v", err)
		}
	}
	return checkFolds(cmd, f.folds)
}

func (f studyFlags) wanted() bool { return f.folds > 0 || f.shares != nil }

// trainAndStudy trains the main run, and then the runs for cross-validation and for the learning curve.
func (f runFlags) trainAndStudy(cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan, runner carillon.Runner) error {
	cfg := trial.Config{Runner: runner, Folds: f.study.folds, Answers: f.answers}
	series, err := trial.OpenStudy(cmd.Context(), env, p, cfg, f.study.shares)
	if err != nil {
		return err
	}

	r, err := f.trainOnly(cmd, env, v, p, runner)
	if err != nil {
		return f.printRun(cmd, r, p.Spec.Store, err)
	}

	study, err := series.Study(cmd.Context(), r, f.study.shares)
	v.end()
	if err != nil {
		// The main run has succeeded, so print it anyway. The study's error takes precedence over a write error.
		_ = f.print(cmd, r, p.Spec.Store)
		return sayHowToContinue(cmd, err)
	}

	if wantsJSON(cmd) {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
			*carillon.Run
			Study *trial.Study `json:"study"`
		}{Run: r, Study: study})
	}

	if err := f.print(cmd, r, p.Spec.Store); err != nil {
		return sayHowToContinue(cmd, err)
	}

	_, err = fmt.Fprint(cmd.OutOrStdout(), "\n", study.Document())
	cmd.PrintErrln("with charts:", filepath.Join(study.Dir, report.PageFile))
	return err
}
