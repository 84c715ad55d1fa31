package cli

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/run"
	"carillon/study/audit"
	"carillon/study/trial"
)

// auditFlags are the flags of audit. It finds its model and its records as eval does.
type auditFlags struct {
	eval    evalFlags
	options audit.Options
	page    string
	noFolds bool
}

func auditCommand() *cobra.Command {
	var f auditFlags
	cmd := &cobra.Command{
		Use:   "audit MODEL [FILE] --by COLUMNS | --pairs COLUMN | --swap FILE",
		Short: "Measures whether a model treats groups differently",
		Long: `Measures whether a model treats groups of records differently. MODEL is a run, an adapter, a
full model or a name on the hub. FILE is read as by "carillon eval". For a classifier or a
regression it needs no labels; then only the predictions are compared. Without FILE, MODEL must be
a run. Its validation set is used, or after "carillon train --folds" the predictions of all folds.

--by compares the groups in a column, or the combinations of several, such as gender,age. A column
with more than ten numbers is divided at its quartiles; age:30:50 begins ranges at 30 and 50,
and age:each makes none. It compares:

  classes          true and predicted positive rate, false positive and false negative rate;
                   with more than two classes, each against the rest
  regression       true and predicted mean, mean absolute error, mean residual
  other models     loss

A finding is a gap in the errors, or a gap that fine-tuning has amplified beyond that of the data or
of the base model, if it is statistically significant. Findings do not change the exit status.

--pairs and --swap compare texts that differ only in the group, and count the predictions that
change. The file of --swap has a list on each line, of interchangeable words or phrases,
such as "he, she". "carillon train --swap" trains on copies with the same lists.`,
		Example: `  carillon audit runs/tickets --by town --report audit.html
  carillon audit runs/tickets labeled.csv --swap towns.txt
  carillon audit runs/hiring sentences.csv --by gender --pairs sentence_id --positive hire`,
		Args: arguments(1, 2, "MODEL"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.options.By, "by", "", "`columns` with the group of each record")
	flags.BoolVar(&f.noFolds, "no-folds", false, "audit the run's own model on its validation set, even if it has folds")
	flags.StringVar(&f.options.Positive, "positive", "",
		"the `class` that counts as positive (default: with two, the non-negated or else the rarer one; with more, each in turn)")
	flags.StringVar(&f.options.Pairs, "pairs", "", "`column` with the same value for records that differ only in the group")
	flags.StringVar(&f.options.Swap, "swap", "", "`file` of word lists; each record is compared with its swapped copies")
	flags.StringVar(&f.page, "report", "", "`file`, .html, for a report with charts; the first chart is also saved next to it, as .svg")
	flags.BoolVar(&f.eval.json, "json", false, "print one JSON object")
	flags.StringVar(&f.eval.base, "base", "", "the base `model`, instead of the one that an adapter names")
	f.eval.envFlags.add(cmd)
	f.eval.thresholdFlag(cmd)
	f.eval.recipe.columns.addAll(cmd)
	setFlag(cmd, &f.eval.recipe.set)
	return cmd
}

func (f auditFlags) run(cmd *cobra.Command, args []string) error {
	switch o := f.options; {
	case o.By+o.Pairs+o.Swap == "":
		return usage(cmd, "--by, --pairs or --swap is missing: what should be compared?")
	case f.page != "" && filepath.Ext(f.page) != ".html":
		return usage(cmd, "--report %s: expected a name that ends in .html", f.page)
	case len(args) == 1 && !run.Is(args[0]):
		return usage(cmd, "%s is not a run, so it has no validation set: expected MODEL and FILE", args[0])
	}
	env, v := f.eval.env(cmd)
	defer v.end()
	r, err := f.audit(cmd, env, args)
	v.end()
	if err != nil {
		return err
	}
	document := r.Document(strings.TrimSuffix(filepath.Base(f.page), ".html") + ".svg")
	if err := printResult(cmd, f.eval.json, r, document.String()); err != nil || f.page == "" {
		return err
	}
	return document.Write(f.page)
}

func (f auditFlags) audit(cmd *cobra.Command, env carillon.Env, args []string) (*audit.Report, error) {
	folds, threshold, err := f.folds(cmd, args)
	if err != nil {
		return nil, err
	}
	if folds != nil {
		f.eval.threshold = cmp.Or(f.eval.threshold, threshold)
		open := func(fold string) (*carillon.Model, *carillon.Data, error) { return f.open(cmd, env, fold, fold) }
		return audit.RunFolds(cmd.Context(), args[0], folds, open, f.options)
	}
	m, d, err := f.open(cmd, env, args[0], args[len(args)-1])
	if err != nil {
		return nil, err
	}
	defer m.Close()
	return audit.Run(cmd.Context(), m, d, f.options)
}

// folds returns the runs that are audited in place of the named one, or nil, and the threshold of its recipe, or 0. A threshold
// that the run has chosen is not for the folds, because it has seen their validation examples.
func (f auditFlags) folds(cmd *cobra.Command, args []string) (folds []string, threshold float64, err error) {
	if len(args) > 1 || f.noFolds {
		return nil, 0, nil
	}
	r, err := carillon.OpenRun(args[0])
	if err != nil {
		return nil, 0, err
	}
	recipe, err := r.Settings()
	if err == nil {
		recipe, err = f.eval.recipe.change(cmd, recipe)
	}
	if err == nil {
		folds, err = trial.FoldsOf(r)
	}
	return folds, recipe.Spec().Threshold, err
}

// open opens a model, and reads a file or a run's validation set for it.
func (f auditFlags) open(cmd *cobra.Command, env carillon.Env, model, source string) (*carillon.Model, *carillon.Data, error) {
	f.eval.adapters, f.eval.labelsOptional = []string{model}, true
	read, err := f.eval.source(cmd, source)
	if err != nil {
		return nil, nil, err
	}
	models, err := f.eval.open(cmd, env)
	if err != nil {
		return nil, nil, err
	}
	d, err := read(models[0])
	if err != nil {
		return nil, nil, errors.Join(err, models[0].Close())
	}
	return models[0], d, nil
}
