package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/gguf"
	"carillon/model/export"
)

// mergeFlags are the flags of merge.
type mergeFlags struct{ base, adapter, out, gguf string }

func mergeCommand() *cobra.Command {
	var f mergeFlags
	cmd := &cobra.Command{
		Use:   "merge --adapter ADAPTER --out DIR",
		Short: "Merges an adapter into its base model",
		Long: `Merges a LoRA (or DoRA) or IA3 adapter into its base model and writes the result as a
Hugging Face model, with configuration and tokenizer. The weights keep the base model's data
type, and are split into files of at most 5 GB. Prints the SHA-256 of the weights.

A Carillon adapter can only be merged into the exact base model it was trained on, which it
knows by its hash. With --gguf the result also has a file for llama.cpp and Ollama.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	cmd.Flags().StringVar(&f.adapter, "adapter", "", "the `adapter`: a directory in PEFT's format, or a name on the Hugging Face Hub")
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model` (default: the one that the adapter names)")
	cmd.Flags().StringVar(&f.out, "out", "", "`directory` to create")
	ggufFlag(cmd, &f.gguf)
	return cmd
}

func (f mergeFlags) run(cmd *cobra.Command) error {
	if err := errors.Join(required(cmd, "adapter"), required(cmd, "out"), checkGGUF(cmd, f.gguf)); err != nil {
		return err
	}
	if err := locateResult(cmd, &f.adapter); err != nil {
		return err
	}
	info, _, err := export.Open(f.adapter)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is no adapter: a whole model needs no merging, and a classifier of method feature cannot be merged (%w)", f.adapter, err)
	}
	if err != nil {
		return err
	}
	f.base = cmp.Or(f.base, info.Base)
	if err := locateResult(cmd, &f.base); err != nil {
		return err
	}
	if f.gguf != "" {
		if err := gguf.Check(f.base); err != nil {
			return err
		}
	}
	sum, err := export.Merge(f.out, f.base, f.adapter)
	if err != nil {
		return err
	}
	if _, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: sha256 %s\n", f.out, sum); err != nil {
		return err
	}
	errGGUF := writeGGUF(cmd, f.out, f.gguf) // first, for it is one of the files that are hashed
	return errors.Join(errGGUF, envFlags{offline: true}.writeReference(cmd, f.out, "", carillon.Probes{Like: f.adapter}))
}
