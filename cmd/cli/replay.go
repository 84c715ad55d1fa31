package cli

import (
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
)

// replayFlag is the values of --replay: FILE or FILE=SHARE.
type replayFlag []string

func (f *replayFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar((*[]string)(f), "replay", nil,
		"against forgetting, draw a share of the examples from `FILE[=0.1]`; may be repeated")
}

// apply returns the recipe with the replayed datasets.
func (f replayFlag) apply(cmd *cobra.Command, recipe carillon.Recipe) (carillon.Recipe, error) {
	for _, value := range f {
		path, share := splitShare(value)
		if path == "" || !(share > 0 && share < 1) {
			return recipe, usage(cmd, "--replay %s: expected a file, and after = a share above 0 and below 1, such as general.txt=0.1",
				value)
		}
		recipe = recipe.WithReplay(path, share)
	}
	return recipe, nil
}

// splitShare divides FILE=SHARE. The share is 0 if it is no number. A file may have = in its name.
func splitShare(value string) (path string, share float64) {
	at := strings.LastIndex(value, "=")
	if _, err := os.Stat(value); err == nil || at < 0 {
		return value, job.ReplayWeight
	}
	share, _ = strconv.ParseFloat(value[at+1:], 64)
	return value[:at], share
}
