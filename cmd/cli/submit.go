package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon/cluster/launch"
	"carillon/job"
	"carillon/train/roster"
)

// submitFlags are the flags of submit.
type submitFlags struct {
	cluster            clusterFlags
	name, out          string
	set                []string
	wait, resume, json bool
}

func submitCommand() *cobra.Command {
	var f submitFlags
	cmd := &cobra.Command{
		Use:   "submit RECIPE",
		Short: "Submits a job to a cluster",
		Long: `Submits a job to a cluster. The data is tokenized here, and uploaded with the base model to the
cluster's store, unless it is there already. So this machine needs access to the store, too
("carillon store check --help" explains credentials).

Jobs run one after the other, in the order submitted. Each uses all machines, up to the
recipe's max_nodes (or lanes). A job starts when min_nodes are ready, after waiting ten seconds
for more.

With --wait the command shows the progress, and at the end writes the adapter (or the model)
with its metrics and report to the output directory. Ctrl-C then only stops watching;
"carillon cancel" ends the job. Both give exit status 3: the job is not finished.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes: set lanes to use more than 8.`,
		Example: `  carillon submit recipe.yaml --coordinators c1,c2,c3 --tls alice --wait`,
		Args:    arguments(1, 1, "RECIPE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	f.cluster.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.name, "name", "", "name of the job (default: the recipe's file name)")
	flags.StringVar(&f.out, "out", "", "output directory, with --wait (default: the recipe's output_dir)")
	flags.BoolVar(&f.wait, "wait", false, "wait until the job has ended, and fetch the result")
	flags.BoolVar(&f.resume, "resume", false, "continue from the newest checkpoint of the job of that name")
	flags.BoolVar(&f.json, "json", false, "print one JSON object at the end, and nothing else on standard output")
	setFlag(cmd, &f.set)
	return cmd
}

func (f submitFlags) run(cmd *cobra.Command, recipe string) error {
	cfg, err := f.config(cmd, recipe)
	if err != nil {
		return err
	}
	c, err := f.cluster.dial(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	v := newView(cmd.ErrOrStderr(), cfg.Spec.LoggingSteps)
	defer v.end()
	cfg.View = v
	v.Note(describeLanes(cfg.Spec))
	res, err := launch.Submit(cmd.Context(), cfg, c, f.wait)
	v.end()
	if errors.Is(err, launch.ErrStillRunning) && cmd.Context().Err() != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "carillon: %v\n", err)
		return errStopped
	}
	if err != nil {
		return err
	}
	return cmp.Or(f.showResult(cmd, res, cfg.Spec.BaseModel), unfinished(res))
}

// showResult prints a result, and writes the report of a job that was watched to its end. It evaluates no
// model, because this machine may be too small for it.
func (f submitFlags) showResult(cmd *cobra.Command, res launch.Result, base string) error {
	if err := f.printResult(cmd, res); err != nil || !f.wait {
		return err
	}
	r, err := readResult(res, base)
	if err != nil {
		return err
	}
	r.Command = fmt.Sprintf("%s%s --name %s-2", cmd.CommandPath(), repeatedFlags(cmd), res.Job)
	if store := cmd.Flags().Lookup("store"); store != nil && !store.Changed { // launch took it from the recipe
		r.Command += " --store " + shellescape.Quote(r.Spec.Store)
	}
	if err := r.writeReport(); err != nil || f.json {
		return err
	}
	return r.printVerdict(cmd)
}

func (f submitFlags) printResult(cmd *cobra.Command, res launch.Result) error {
	w := cmd.OutOrStdout()
	switch {
	case f.json:
		return json.NewEncoder(w).Encode(res)
	case f.wait:
		return printResult(w, res, cmd.CommandPath()+" "+shellescape.Quote(filepath.Join(res.OutputDir, launch.RecipeFile(res.Job)))+repeatedFlags(cmd))
	}
	_, err := fmt.Fprintf(w, "job %s is submitted; see its progress with carillon status %s and carillon logs %s\n", res.Job, res.Job, res.Job)
	return err
}

// repeatedFlags returns the flags that the command was given, but for those whose values are in the
// recipe beside the result.
func repeatedFlags(cmd *cobra.Command) string {
	var b strings.Builder
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case slices.Contains([]string{"set", "out", "name", "resume"}, f.Name):
		case f.Value.Type() == "bool":
			fmt.Fprintf(&b, " --%s", f.Name)
		default:
			fmt.Fprintf(&b, " --%s %s", f.Name, shellescape.Quote(value))
		}
	})
	return b.String()
}

// describeLanes says how many nodes a job can keep busy. It only proposes other lanes: they change the
// result, which must not depend on the number of machines.
func describeLanes(s job.Spec) string {
	var even []string
	for n := 1; n <= s.Lanes; n++ {
		if s.Lanes%n == 0 {
			even = append(even, strconv.Itoa(n))
		}
	}
	text := fmt.Sprintf("the job has %d lanes, which %s nodes can share evenly", s.Lanes, english.WordSeries(even, "or"))
	if s.MaxNodes > s.Lanes {
		text += fmt.Sprintf("; to use %d nodes set lanes: %d, which changes the batch size, and so the result", s.MaxNodes, roster.ChooseLanes(s.MinNodes, s.MaxNodes))
	}
	return text
}

func (f submitFlags) config(cmd *cobra.Command, recipe string) (cfg launch.Config, err error) {
	cfg = launch.Config{Job: jobID(recipe), Resume: f.resume, Log: slog.New(slog.DiscardHandler)}
	if cfg.Spec, err = loadRecipe(cmd, recipe, f.set); err != nil {
		return cfg, err
	}
	if f.name != "" {
		if cfg.Job = job.ID(f.name); jobID(f.name) != cfg.Job {
			return cfg, fmt.Errorf("--name %q: want lowercase letters, digits and -", f.name)
		}
	}
	if f.out != "" {
		cfg.Spec.OutputDir = f.out
	}
	if cfg.Spec.Store != "" && !f.resume { // the recipe beside a result names the cluster's store
		return cfg, fmt.Errorf("%s: store is %s, but a cluster has its own store: leave the key out", recipe, cfg.Spec.Store)
	}
	return cfg, nil
}
