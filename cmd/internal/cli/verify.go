package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"carillon/study/verify"
)

// apiKeyEnv is the environment variable with a server's API key. OPENAI_API_KEY is not used, because that secret
// must not be sent to an arbitrary address.
const apiKeyEnv = "CARILLON_API_KEY"

// verifyFlags are the flags of `carillon verify`.
type verifyFlags struct {
	envFlags
	verify.Options
}

func verifyCommand() *cobra.Command {
	var f verifyFlags
	cmd := &cobra.Command{
		Use:   "verify MODEL",
		Short: "Checks that a model or a server has what was trained",
		Long: `Checks a run's result, an adapter, a full model or a classifier against the verify.json that
was written with it: the hashes of its files and of its base model, and its outputs for some
probes. These are built-in texts, unless the recipe's key probes names a file.

With --url it also asks a server that speaks OpenAI's protocol for greedy answers to the probes.
The model runs here too, and each token of the server must be its top token, or a near tie. If
the server needs a key, set ` + apiKeyEnv + `. The exit status is 1 if a check fails.`,
		Example: `  carillon verify runs/mails
  carillon verify merged --url http://localhost:8080/v1`,
		Args: arguments(1, 1, "MODEL"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	baseFlag(cmd, &f.Base)
	flags.StringVar(&f.Server.URL, "url", "", "the `address` of a server that should be running the model")
	flags.StringVar(&f.Server.Model, "name", "", "the server's `name` for the model (default: the only one that it lists)")
	jsonFlag(cmd)
	f.envFlags.add(cmd)
	return cmd
}

func (f verifyFlags) run(cmd *cobra.Command, name string) error {
	if f.Server.Model != "" && f.Server.URL == "" {
		return usage(cmd, "--name %s is a name on a server, and --url is missing", f.Server.Model)
	}

	f.Server.Key = os.Getenv(apiKeyEnv)
	env, v := f.env(cmd)
	r, err := verify.Model(cmd.Context(), env, name, f.Options)
	v.end()
	if err != nil {
		return err
	}

	if err := printResult(cmd, r, r.Document().String()); err != nil {
		return err
	}
	if !r.Passed {
		return fmt.Errorf("%s is not verified", name)
	}
	return nil
}
