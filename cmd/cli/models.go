package cli

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
)

// modelFlags select the models that a command runs.
type modelFlags struct {
	envFlags
	base        string
	adapters    []string
	unquantized bool
	threshold   float64 // only commands that call thresholdFlag have it
	baseBits    int     // of a recipe whose base model is opened alone
}

// baseName is the name of the base model among adapters.
const baseName = "base"

func (f *modelFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.base, "base", "",
		"the `model`: a run, a directory or a name on the Hugging Face Hub; with --adapter, instead of the one that the adapter names")
	cmd.Flags().StringArrayVar(&f.adapters, "adapter", nil,
		"a trained `model`: a run, an adapter of PEFT or AdapterHub, a classifier, or a name on the hub; for several, name=model each")
	unquantizedFlag(cmd, &f.unquantized)
	f.envFlags.add(cmd)
}

func unquantizedFlag(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, "unquantized", false,
		"use the base model's own weights, even if the adapter was trained with load_in_4bit or load_in_8bit")
}

const thresholdUsage = "the `probability` above which a label, or the second of two classes, is predicted"

func (f *modelFlags) thresholdFlag(cmd *cobra.Command) {
	cmd.Flags().Float64Var(&f.threshold, "threshold", 0, thresholdUsage+" (default: the one that the model stores, or 0.5)")
}

func (f modelFlags) isEmpty() bool { return f.base == "" && len(f.adapters) == 0 }

// open opens the adapters, or else the base model. Closing one of them closes all.
func (f modelFlags) open(cmd *cobra.Command, env carillon.Env) ([]*carillon.Model, error) {
	adapters, err := f.parse(cmd)
	if err != nil {
		return nil, err
	}
	o := carillon.OpenOptions{Base: f.base, Unquantized: f.unquantized, BaseBits: f.baseBits}
	models, err := carillon.OpenAll(cmd.Context(), env, o, adapters...)
	if err != nil || f.threshold == 0 && !cmd.Flags().Changed("threshold") {
		return models, err
	}
	for i, m := range models {
		if models[i], err = m.WithThreshold(f.threshold); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", m.Name, err), m.Close())
		}
	}
	return models, nil
}

// parse reads the values of --adapter: a directory, or several with names.
func (f modelFlags) parse(cmd *cobra.Command) (adapters []carillon.Adapter, err error) {
	if f.isEmpty() {
		return nil, usage(cmd, "--adapter or --base is missing: which model?")
	}
	for _, value := range f.adapters {
		a := parseAdapter(value)
		switch taken := slices.ContainsFunc(adapters, func(b carillon.Adapter) bool { return b.Name == a.Name }); {
		case a.Path == "":
			return nil, usage(cmd, "--adapter %s: expected an adapter, or name=adapter", value)
		case a.Name == baseName:
			return nil, usage(cmd, "--adapter %s: the name %s means the base model alone; expected another name", value, baseName)
		case taken && a.Name == "":
			return nil, usage(cmd, "--adapter %s: only one adapter can be without a name; expected name=adapter", value)
		case taken:
			return nil, usage(cmd, "--adapter %s: that name is used twice", value)
		}
		adapters = append(adapters, a)
	}
	return adapters, nil
}

// parseAdapter splits name=directory. A directory's own name may contain =, too.
func parseAdapter(value string) carillon.Adapter {
	name, path, named := strings.Cut(value, "=")
	if _, err := os.Stat(value); !named || name == "" || strings.ContainsAny(name, `/\`) || err == nil {
		return carillon.Adapter{Path: value}
	}
	return carillon.Adapter{Name: name, Path: path}
}
