package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/model/steptime"
	"carillon/run"
)

// estimateFlags are the flags of `carillon estimate`.
type estimateFlags struct {
	envFlags
	recipeFlags
	carillon.Machines
	hardware, link string
}

func estimateCommand() *cobra.Command {
	var f estimateFlags
	cmd := &cobra.Command{
		Use:   "estimate " + recipeArguments + " --hardware NAME",
		Short: "Estimates a job's memory, time and cost on other machines",
		Example: `  carillon estimate recipe.yaml --hardware 8xH100 --price 20
  carillon estimate recipe.yaml --hardware 8xH100 --nodes 2 --link 25Gbit`,
		Long: `The figures are computed from data sheets, and nothing is trained. The base model may be a directory
with only its config.json and its tokenizer. For this machine, use "carillon train --dry-run".`,
		Args: oneRecipe,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.hardware, "hardware", "", "the `devices` of each machine, such as 8xH100 ("+steptime.DeviceNames()+")")
	flags.IntVar(&f.Count, "nodes", 0, "`number` of nodes, each on its own machine (default: the recipe's nodes, or 1)")
	flags.StringVar(&f.link, "link", "", "`speed` of each machine's network, such as 25Gbit")
	flags.IntVar(&f.Cores, "cores", 0, "cores of each machine (default: 12 for each device)")
	flags.Var((*byteSize)(&f.Memory), "memory", "host memory of each machine, such as 640GB (default: not checked)")
	flags.Float64Var(&f.Price, "price", 0, "hourly price of one machine")

	f.recipeFlags.add(cmd)
	f.addOffline(cmd)
	jsonFlag(cmd)
	return cmd
}

func (f *estimateFlags) parse(cmd *cobra.Command) (err error) {
	if err := required(cmd, "hardware"); err != nil {
		return err
	}
	if f.Devices, f.Device, err = steptime.ParseDevices(f.hardware); err != nil {
		return usage(cmd, "--hardware %s: %v", f.hardware, err)
	}
	if f.link != "" {
		if f.Link, err = steptime.ParseLink(f.link); err != nil {
			return usage(cmd, "--link %s: %v", f.link, err)
		}
	}
	return nil
}

// run prints the job's estimated memory, time and cost. It returns an error if the job does not fit into memory.
func (f estimateFlags) run(cmd *cobra.Command, arg string) error {
	if err := f.parse(cmd); err != nil {
		return err
	}

	env, v := f.env(cmd)
	defer v.end()

	f.weightsOptional = true
	p, err := f.newPlan(cmd, env, arg)
	if err != nil {
		return err
	}

	if !cmd.Flags().Changed("nodes") {
		f.Count = max(1, p.Spec.Nodes)
	}

	p.Announce(env)

	// A job that does not fit still has an estimate, which is printed before the error is returned.
	var e carillon.Estimate
	var estimateErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		e, estimateErr = carillon.EstimateOn(p, f.Machines)
	}()

	// Building the programs of a large model takes a while, and cannot be interrupted.
	select {
	case <-done:
	case <-cmd.Context().Done():
		return context.Cause(cmd.Context())
	}

	for _, text := range e.Warnings {
		env.Emit(run.Warning{Text: text})
	}
	v.end()

	if e.Steps > 0 {
		if err := printResult(cmd, e, e.String()+"\n"); err != nil {
			return err
		}
	}

	if _, tooLarge := errors.AsType[*carillon.TooLargeError](estimateErr); tooLarge {
		// A TooLargeError is printed with a hint to use --force. This command has no such flag, so return only the text.
		return errors.New(estimateErr.Error())
	}
	return estimateErr
}
