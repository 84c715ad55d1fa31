package data

import "strings"

// The prompts of type alpaca, as Axolotl writes them. A system message in the row
// replaces these sentences.
const (
	alpacaPlain = "Below is an instruction that describes a task. " +
		"Write a response that appropriately completes the request."
	alpacaWithInput = "Below is an instruction that describes a task, paired with an input that provides further context. " +
		"Write a response that appropriately completes the request."
)

// alpacaPrompt returns the prompt of a row of type alpaca.
func (p *rowParser) alpacaPrompt() string {
	if turns, _ := p.row.fields["history"].([]any); len(turns) > 0 {
		p.fail("field %q has earlier turns, which the alpaca prompt cannot hold: want type %s", "history", TypeInstruction)
	}
	return alpacaPrompt(p.text(keyInstruction), p.optionalText(keyInput), p.optionalText(keySystem))
}

func alpacaPrompt(instruction, input, system string) string {
	var b strings.Builder
	switch {
	case system != "":
		b.WriteString(system)
	case input != "":
		b.WriteString(alpacaWithInput)
	default:
		b.WriteString(alpacaPlain)
	}
	b.WriteString("\n\n### Instruction:\n" + instruction + "\n\n")
	if input != "" {
		b.WriteString("### Input:\n" + input + "\n\n")
	}
	b.WriteString("### Response:\n")
	return b.String()
}

// instruction reads a row as a conversation, with the earlier turns in its field history, as LLaMA-Factory does.
func (p *rowParser) instruction(x *Example) {
	question := instructionMessage(p.text(keyInstruction), p.optionalText(keyInput))
	turns, _ := listOf(p.row.fields["history"])
	for _, turn := range append(turns, []any{question, p.text(keyOutput)}) {
		pair, _ := turn.([]any)
		if len(pair) != 2 || !isText(pair[0]) || !isText(pair[1]) {
			p.fail("field %q: want a list of pairs of question and answer", "history")
			return
		}
		x.Messages = append(x.Messages, Message{Role: "user", Content: pair[0].(string)}, Message{Role: "assistant", Content: pair[1].(string)})
	}
	x.Type, x.Messages = TypeMessages, p.addSystem(x.Messages)
	p.finishConversation(x)
}

// instructionMessage returns the user's message for an instruction and its input.
func instructionMessage(instruction, input string) string {
	if input == "" {
		return instruction
	}
	return instruction + "\n" + input
}
