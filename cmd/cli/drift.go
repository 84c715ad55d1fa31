package cli

import (
	"encoding/json"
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

// printDrift prints how far each model has moved from its base.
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
		if err == nil && f.json {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(driftJSON{m.Name, drift})
		} else if err == nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", m.Name, report.Forgotten(drift))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
