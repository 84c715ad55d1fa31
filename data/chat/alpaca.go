package chat

import "strings"

// These sentences open Alpaca's prompt, as Axolotl writes it. A record's system message replaces them.
const (
	AlpacaPlain = "Below is an instruction that describes a task. " +
		"Write a response that appropriately completes the request."
	AlpacaWithInput = "Below is an instruction that describes a task, paired with an input that provides further context. " +
		"Write a response that appropriately completes the request."
)

// AlpacaInputHeading separates an instruction from its input.
const AlpacaInputHeading = "\n\n### Input:\n"

// AlpacaPrompt returns the prompt for an instruction. Its input and its system message may be empty.
func AlpacaPrompt(instruction, input, system string) string {
	var b strings.Builder
	switch {
	case system != "":
		b.WriteString(system)
	case input != "":
		b.WriteString(AlpacaWithInput)
	default:
		b.WriteString(AlpacaPlain)
	}

	b.WriteString("\n\n### Instruction:\n" + instruction)
	if input != "" {
		b.WriteString(AlpacaInputHeading + input)
	}
	b.WriteString("\n\n### Response:\n")
	return b.String()
}
