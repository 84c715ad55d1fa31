package cli

import (
	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/terminal"
	"carillon/run/report"
)

// previewFlags are the flags of `carillon preview`.
type previewFlags struct {
	recipeFlags
	compute envFlags
	n       int
	step    uint64
}

func previewCommand() *cobra.Command {
	var f previewFlags
	cmd := &cobra.Command{
		Use:   "preview " + recipeArguments,
		Short: "Shows training examples as the model will see them",
		Long: `Prints the first examples of a recipe as the model will see them: with special tokens and
the chat template, and truncated, packed and masked as the recipe says. Tokens that the
model is trained on (those with a loss) are green on a terminal (see NO_COLOR and FORCE_COLOR), and between ⟦ and ⟧
elsewhere. ↵ marks a line break. The last example is a validation example, if there are any. A
report on all the data follows. For a recipe with graders, the model also samples answers to some
prompts, which are shown with their rewards.

It checks everything that training checks, so a recipe that it shows can be trained. Only the
base model's weights may be missing, which is a warning.`,
		Example: `  carillon preview recipes/demo.yaml -n 3 --set sample_packing=true
  carillon preview runs/chats --step 120`,
		Args: oneRecipe,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	cmd.Flags().IntVarP(&f.n, "number", "n", 5, "`number` of examples to show")
	cmd.Flags().Uint64Var(&f.step, "step", 0, "show all examples of this `step` instead")
	cmd.MarkFlagsMutuallyExclusive("number", "step")
	jsonFlag(cmd)
	f.add(cmd)
	f.compute.add(cmd)
	return cmd
}

func (f previewFlags) run(cmd *cobra.Command, file string) error {
	if f.n < 1 {
		return usage(cmd, "--number %d: expected a positive integer", f.n)
	}

	env, v := f.compute.env(cmd)
	defer v.end()

	f.weightsOptional = true
	p, err := f.newPlan(cmd, env, file)
	if err != nil {
		return err
	}

	var preview report.Preview
	if cmd.Flags().Changed("step") {
		preview.Rows, err = p.PreviewStep(cmd.Context(), f.step)
	} else {
		preview.Rows, err = p.Preview(cmd.Context(), f.n)
	}
	if err != nil {
		v.end()
		return err
	}

	preview.Sampled, err = carillon.SampleAnswers(cmd.Context(), env, p, f.n)
	v.end()
	if err != nil {
		return err
	}

	defer p.AnnounceSettings(env)
	preview.Objective = p.Spec.Objective
	preview.Report = p.Report()
	if wantsJSON(cmd) {
		return preview.WriteJSON(cmd.OutOrStdout())
	}
	return preview.WriteText(terminal.Raw(cmd.OutOrStdout()), wantsColor(cmd))
}
