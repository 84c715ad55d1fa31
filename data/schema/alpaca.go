package schema

import (
	"carillon/data/chat"
	"carillon/data/records"
)

// alpaca parses an instruction and its output, and wraps the instruction in Alpaca's prompt.
func (p *rowParser) alpaca(x *Example) {
	if turns, _ := p.row.Fields["history"].([]any); len(turns) > 0 {
		p.fail("field %q has earlier turns, which the alpaca prompt cannot hold: expected type %s", "history", TypeInstruction)
	}

	instruction := p.text(keyInstruction)
	input := p.optionalText(keyInput)
	x.Prompt = chat.AlpacaPrompt(instruction, input, p.optionalText(keySystem))
	x.Completion = p.text(keyOutput)
	x.given = InstructionMessage(instruction, input)
}

// instruction parses an instruction and its output as a conversation. As in LLaMA-Factory, the field "history" may
// hold earlier turns.
func (p *rowParser) instruction(x *Example) {
	question := InstructionMessage(p.text(keyInstruction), p.optionalText(keyInput))
	x.Type = TypeMessages
	x.Messages = p.addSystem(append(p.withHistory(question), p.outputMessage()))
	p.finishConversation(x)
}

// withHistory returns the turns in the field "history", followed by question as a user message.
func (p *rowParser) withHistory(question string) (messages []chat.Message) {
	turns, _ := records.ListOf(p.row.Fields["history"])
	for _, turn := range turns {
		pair, _ := turn.([]any)
		if len(pair) != 2 || !isText(pair[0]) || !isText(pair[1]) {
			p.fail("field %q: expected a list of pairs of question and answer", "history")
			return nil
		}

		messages = append(messages,
			chat.Message{Role: "user", Content: pair[0].(string)},
			chat.Message{Role: "assistant", Content: pair[1].(string)})
	}

	return append(messages, chat.Message{Role: "user", Content: question})
}

// InstructionMessage returns the user's message for an instruction and its input.
func InstructionMessage(instruction, input string) string {
	if input == "" {
		return instruction
	}
	return instruction + "\n" + input
}
