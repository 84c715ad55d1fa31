package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/run"
	"carillon/run/report"
)

// driftJSON is a line of eval --kl --json.
type driftJSON struct {
	Model string `json:"model"`
	run.Forgetting
}

// printDrift prints how far each model has drifted from its base model.
func (f evalFlags) printDrift(cmd *cobra.Command, env carillon.Env, v *view, read reader) error {
	models, err := f.open(cmd, env)
	if err != nil {
		return err
	}
	defer models[0].Close()
	for _, m := range models {
		d, err := read(m)
		if err != nil {
			return err
		}
		drift, err := m.Forgetting(cmd.Context(), d)
		v.end()
		if err != nil {
			return err
		}
		text := fmt.Sprintf("%s: %s\n", m.Name, report.Forgotten(drift))
		if err := printResult(cmd, f.json, driftJSON{m.Name, drift}, text); err != nil {
			return err
		}
	}
	return nil
}
