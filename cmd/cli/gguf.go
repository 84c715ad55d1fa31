package cli

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"carillon/model/export"
	"carillon/model/export/gguf"
)

// ggufFlag adds --gguf to a command that writes a model.
func ggufFlag(cmd *cobra.Command, weights *string) {
	cmd.Flags().StringVar(weights, "gguf", "",
		"also write a file for llama.cpp and Ollama, with weights of this `type`: "+strings.Join(gguf.Types, " or "))
}

// checkGGUF rejects unsupported weight types.
func checkGGUF(cmd *cobra.Command, weights string) error {
	if weights != "" && !slices.Contains(gguf.Types, weights) {
		return usage(cmd, "--gguf %s: expected %s", weights, strings.Join(gguf.Types, " or "))
	}
	return nil
}

// writeGGUF adds a GGUF file and Ollama's Modelfile to a model's directory, unless weights is "".
func writeGGUF(cmd *cobra.Command, dir, weights string) error {
	if weights == "" {
		return nil
	}
	path, notes, err := export.GGUF(dir, weights)
	for _, note := range notes {
		cmd.PrintErrln("warning:", note)
	}
	if err == nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\nuse it: llama-cli -m %[1]s, or ollama create NAME -f %s\n",
			path, filepath.Join(dir, export.Modelfile))
	}
	return err
}
