package cli

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/data/records"
	"carillon/job"
)

// aboutModels is the last paragraph in the help of each command that takes a MODEL.
const aboutModels = "\n\nA MODEL is a run, an adapter, a full model, or a name on the Hugging Face Hub."

// modelFlags say how the models in a command's arguments are opened.
type modelFlags struct {
	envFlags
	carillon.OpenOptions
}

func (f *modelFlags) add(cmd *cobra.Command) {
	baseFlag(cmd, &f.Base)
	unquantizedFlag(cmd, &f.Unquantized)
	f.envFlags.add(cmd)
}

func baseFlag(cmd *cobra.Command, base *string) {
	cmd.Flags().StringVar(base, "base", "", "base `model`, instead of the one that was named in training")
}

func unquantizedFlag(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, "unquantized", false,
		"use the base model's own weights, even if the adapter was trained with load_in_4bit or load_in_8bit")
}

const thresholdUsage = "`probability` above which a label is given"

func (f *modelFlags) thresholdFlag(cmd *cobra.Command) {
	cmd.Flags().Func("threshold", thresholdUsage+" (default: the model's, or 0.5)", func(text string) (err error) {
		f.Threshold, err = strconv.ParseFloat(text, 64)
		if err != nil || f.Threshold == 0 {
			return errors.New("expected a probability above 0 and below 1")
		}
		return nil
	})
}

// open opens the models that args name. Closing one of them closes all.
func (f modelFlags) open(cmd *cobra.Command, env carillon.Env, args ...string) ([]*carillon.Model, error) {
	models, err := parseModels(cmd, args)
	if err != nil {
		return nil, err
	}
	return carillon.OpenAll(cmd.Context(), env, f.OpenOptions, models...)
}

// parseModels reads arguments of the form MODEL or NAME=MODEL.
func parseModels(cmd *cobra.Command, args []string) (models []carillon.NamedModel, err error) {
	for _, arg := range args {
		m := parseModel(arg)

		if m.Path == "" || looksLikeInput(m.Path) {
			return nil, usage(cmd, "%q is not a model: expected %s%s", arg, cmd.Use, asIn(cmd))
		}

		hasSameName := func(other carillon.NamedModel) bool { return other.Name == m.Name }
		if m.Name != "" && slices.ContainsFunc(models, hasSameName) {
			return nil, usage(cmd, "%s: that name is used twice", arg)
		}
		models = append(models, m)
	}
	return models, nil
}

// looksLikeInput reports whether an argument is a data file or a text with spaces, and thus cannot be a model.
func looksLikeInput(arg string) bool {
	info, err := os.Stat(arg)
	if err != nil {
		return strings.Contains(arg, " ") || job.IsInS3(arg)
	}
	return !info.IsDir() && records.IsFileName(arg)
}

// parseModel parses MODEL or NAME=MODEL. An existing path is never split, even if it contains "=".
func parseModel(value string) carillon.NamedModel {
	if _, err := os.Stat(value); err == nil {
		return carillon.NamedModel{Path: value}
	}

	name, path, found := strings.Cut(value, "=")
	hasName := found && name != "" && !strings.ContainsAny(name, `/\`)
	if !hasName {
		return carillon.NamedModel{Path: value}
	}
	return carillon.NamedModel{Name: name, Path: path}
}
