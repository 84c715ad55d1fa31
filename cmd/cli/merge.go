package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
	"carillon/model/export"
	"carillon/model/export/gguf"
)

// mergeFlags are the flags of merge.
type mergeFlags struct {
	base, adapter, out, gguf string
	dtype                    string
	scale                    float64
	unquantized              bool
}

func mergeCommand() *cobra.Command {
	var f mergeFlags
	cmd := &cobra.Command{
		Use:   "merge --adapter ADAPTER --out DIR",
		Short: "Merges an adapter into its base model",
		Long: `Merges a LoRA (or DoRA) or IA3 adapter into its base model and writes the result as a
Hugging Face model, with configuration and tokenizer. The weights keep the base model's data
type, and are split into files of at most 5 GB. Prints the SHA-256 of the weights.

Rounding to bfloat16 can undo much of a short training run; --dtype float32 keeps all of it.
That is the default with --gguf, so that the GGUF file is made from unrounded weights.

A Carillon adapter can only be merged into the exact base model it was trained on, which it
identifies by its hash. With --gguf the result also has a file for llama.cpp and Ollama.

An adapter that was trained with load_in_4bit or load_in_8bit is merged into the quantized
values, so that the result computes what was trained. It is still stored as floats.

--scale 0.5 writes the model halfway between the base model and the result, which has
forgotten less and learned less. ADAPTER may then also be a full model of method full. A new
head has no counterpart in the base model, and stays as it was trained.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	cmd.Flags().StringVar(&f.adapter, "adapter", "", "the `adapter`: a directory in PEFT's format, or a name on the Hugging Face Hub")
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model` (default: the one that the adapter names)")
	cmd.Flags().StringVar(&f.out, "out", "", "`directory` to create")
	cmd.Flags().Float64Var(&f.scale, "scale", 1,
		"the `fraction` of the weight update to keep: base + scale x (result - base), from 0 to 1")
	cmd.Flags().StringVar(&f.dtype, "dtype", "",
		"the `type` of the weights: float32, float16 or bfloat16 (default: the base model's, or float32 with --gguf)")
	unquantizedFlag(cmd, &f.unquantized)
	ggufFlag(cmd, &f.gguf)
	return cmd
}

func (f mergeFlags) run(cmd *cobra.Command) error {
	if err := errors.Join(required(cmd, "adapter"), required(cmd, "out"), checkGGUF(cmd, f.gguf)); err != nil {
		return err
	}
	if !(f.scale >= 0 && f.scale <= 1) {
		return usage(cmd, "--scale %v: expected a number from 0 (the base model) to 1 (the result)", f.scale)
	}
	merge, err := f.locate(cmd)
	if err == nil && f.gguf != "" {
		err = gguf.Check(f.base)
	}
	if err != nil {
		return err
	}
	merged, err := merge(f.out, f.base, f.adapter, f.scale)
	if err != nil {
		return err
	}
	if merged.Unscaled != nil {
		cmd.PrintErrf("not scaled, because the base model has no counterpart for them: %s; evaluate the model before you use it\n",
			strings.Join(merged.Unscaled, ", "))
	}
	if _, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: sha256 %s\n", f.out, merged.SHA256); err != nil {
		return err
	}
	errGGUF := writeGGUF(cmd, f.out, f.gguf) // first, because it is one of the files that are hashed
	return errors.Join(errGGUF, envFlags{offline: true}.writeReference(cmd, f.out, "", carillon.Probes{Like: f.adapter}))
}

// mergeFunc writes an interpolation between a base model and a result.
type mergeFunc func(dir, base, result string, scale float64) (export.Scaled, error)

// locate finds the directories of the result and of its base model, and returns the function that merges them.
func (f *mergeFlags) locate(cmd *cobra.Command) (mergeFunc, error) {
	if err := locateResult(cmd, &f.adapter); err != nil {
		return nil, err
	}
	info, _, err := export.Open(f.adapter)
	_, noModel := os.Stat(filepath.Join(f.adapter, "config.json"))
	switch {
	case errors.Is(err, fs.ErrNotExist) && noModel == nil && f.scale < 1:
		if f.dtype != "" {
			return nil, usage(cmd, "--dtype is for adapters; %s is a full model, which keeps the type of its save_dtype", f.adapter)
		}
		return export.ScaleModel, f.locateBaseOfModel(cmd)
	case errors.Is(err, fs.ErrNotExist) && noModel == nil:
		return nil, fmt.Errorf("%s is not an adapter but a full model, which needs no merging without --scale", f.adapter)
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is not an adapter; a classifier of method feature cannot be merged (%w)", f.adapter, err)
	case err != nil:
		return nil, err
	}
	f.base = cmp.Or(f.base, info.Base)
	if note := job.BaseNote(info.BaseBits, f.unquantized); note != "" {
		cmd.PrintErrln(note)
	}

	options := export.MergeOptions{Unquantized: f.unquantized, Dtype: f.dtype}
	if f.gguf != "" {
		options.Dtype = cmp.Or(f.dtype, "float32")
	}

	return func(dir, base, adapter string, scale float64) (export.Scaled, error) {
		return export.MergeScaled(dir, base, adapter, scale, options)
	}, locateResult(cmd, &f.base)
}

func (f *mergeFlags) locateBaseOfModel(cmd *cobra.Command) error {
	name, _, err := export.ReadBase(f.adapter)
	if err != nil {
		return err
	}
	f.base = cmp.Or(f.base, name)
	if f.base == "" {
		return usage(cmd, "--base is missing: %s does not say which model it was trained from", f.adapter)
	}
	return locateResult(cmd, &f.base)
}
