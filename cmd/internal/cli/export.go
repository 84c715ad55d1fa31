package cli

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/export"
	"carillon/internal/shell"
)

// exportFlags are the flags of `carillon export`.
type exportFlags struct {
	envFlags
	store   storeFlags
	options carillon.ExportOptions
	scale   float64
}

func exportCommand() *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:   "export (MODEL | --store ADDRESS)",
		Short: "Writes a model for transformers, vLLM, llama.cpp or Ollama",
		Example: `  carillon export runs/chats --format merged --out merged
  carillon export runs/chats --format gguf
  carillon export --store s3://bucket/team --job chats --out adapter`,
		Long: `It prints the SHA-256 of the weights in safetensors, also for gguf. A run without a result is exported from its checkpoint.
The formats are:

  native  what training writes: an adapter of PEFT or AdapterHub, or a model
  merged  a Hugging Face model, with a LoRA, DoRA or IA3 adapter in its weights
  gguf    the same, with a file for llama.cpp and a Modelfile for Ollama

Rounding can undo much of a short run, so the default type keeps nine tenths of what training has
changed: for merged, the base model's type or else float32; for gguf, the smallest of q8_0, f16
and f32 that does. A --dtype that may lose more gets a warning. With gguf, an adapter is
merged in float32, and the GGUF file is made from that. An adapter that was trained on a quantized
base is merged into the quantized values, and stored as floats.

An export replaces an earlier one, unless a file in its directory has been added or changed.

--scale 0.5 writes the model halfway between the base model and the result, which has forgotten
less and learned less. A new head stays as it was trained.` + aboutModels,
		Args: runOrStore(0, "a model"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, strings.Join(args, "")) },
	}

	flags := cmd.Flags()
	flags.StringVar((*string)(&f.options.Format), "format", string(carillon.Native), "`name` of the format: native, merged or gguf")
	flags.StringVar(&f.options.Dtype, "dtype", "",
		"`type` of the weights: float32, float16 or bfloat16; for gguf, q8_0, f16 or f32 (default: one that keeps the training)")
	flags.StringVarP(&f.options.Out, "out", "o", "", "`directory` to create (default: one in the run's directory)")
	flags.Float64Var(&f.scale, "scale", 1, "`fraction` of the weight update to keep, from 0 to 1")
	baseFlag(cmd, &f.options.Base)
	unquantizedFlag(cmd, &f.options.Unquantized)

	f.store.add(cmd)
	flags.StringVar(&f.options.Identity, "identity", "",
		"refuse a checkpoint whose job identity does not begin with these `digits` (carillon jobs status prints them)")
	f.addOffline(cmd)
	jsonFlag(cmd)
	return cmd
}

func (f exportFlags) run(cmd *cobra.Command, name string) error {
	f.options.StoredJob = f.store.storedJob(cmd)
	if cmd.Flags().Changed("scale") {
		f.options.Scale = &f.scale
	}
	if err := f.options.Check(); err != nil {
		return usage(cmd, "%s", withHint(err))
	}

	env, v := f.env(cmd)
	x, err := carillon.Export(cmd.Context(), env, name, f.options)
	v.end()
	if err != nil {
		return err
	}

	hash := x.SHA256
	if x.GGUF != "" {
		hash += " (of the safetensors weights, not of the GGUF file)"
	}

	text := fmt.Sprintf("%s: sha256 %s\n", x.Dir, hash)
	if x.Step > 0 {
		text = fmt.Sprintf("%s: step %d, sha256 %s\n", x.Dir, x.Step, hash)
	}
	if x.GGUF != "" {
		llama := []string{"llama-cli", "-m", x.GGUF, "--temp", "0"}
		if x.System != "" {
			llama = append(llama, "-sys", x.System)
		}
		ollama := []string{"ollama", "create", "NAME", "-f", filepath.Join(x.Dir, export.Modelfile)}

		text += fmt.Sprintf("%s\nuse it: %s\nor: %s\n", x.GGUF, shell.Quote(llama...), shell.Quote(ollama...))
	}
	return printResult(cmd, x, text)
}
