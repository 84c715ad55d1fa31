package cli

import (
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/run"
	"carillon/study/audit"
)

// auditFlags are the flags of audit. It finds its model and its records as eval does.
type auditFlags struct {
	eval    evalFlags
	options audit.Options
	page    string
}

func auditCommand() *cobra.Command {
	var f auditFlags
	cmd := &cobra.Command{
		Use:   "audit MODEL [FILE] --by COLUMN | --pairs COLUMN | --swap FILE",
		Short: "Measures whether a model treats groups differently",
		Long: `Measures whether a model treats groups of records differently. MODEL is a run, an adapter, a
full model or a name on the hub. FILE is a labeled dataset, and is read as by
"carillon eval". Without FILE, MODEL must be a run, and its validation set is used.

--by compares the groups in a column:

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
	flags.StringVar(&f.options.By, "by", "", "`column` with the group of each record")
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
	f.eval.adapters = args[:1]
	read, err := f.eval.source(cmd, args[len(args)-1])
	if err != nil {
		return err
	}
	env, v := f.eval.env(cmd)
	defer v.end()
	r, err := f.audit(cmd, env, read)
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

func (f auditFlags) audit(cmd *cobra.Command, env carillon.Env, read reader) (*audit.Report, error) {
	models, err := f.eval.open(cmd, env)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()
	d, err := read(models[0])
	if err != nil {
		return nil, err
	}
	return audit.Run(cmd.Context(), models[0], d, f.options)
}
