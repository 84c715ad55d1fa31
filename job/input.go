package job

// InputFormat says how the training data became a model's input. It is saved with the result, so that new texts
// reach the model in the same form.
type InputFormat struct {
	Text         string `json:"field_text,omitempty"`    // the field with the text; "": it has a usual name
	Text2        string `json:"field_text2,omitempty"`   // the field with the second text of a pair
	InputField   string `json:"field_input,omitempty"`   // the field with an instruction's input; "": it has a usual name
	Template     string `json:"template,omitempty"`      // one of the constants below; "": the text is the prompt
	System       string `json:"system,omitempty"`        // the system message that all conversations have
	SourcePrefix string `json:"source_prefix,omitempty"` // as in the recipe
}

// The values of InputFormat.Template.
const (
	ChatPrompt        = "chat"        // the text is a user's message
	AlpacaPrompt      = "alpaca"      // the text is an instruction in Alpaca's prompt
	InstructionPrompt = "instruction" // the text is an instruction, which with its input is a user's message
)

// IsChat reports whether the model was trained on conversations.
func (f InputFormat) IsChat() bool {
	return f.Template == ChatPrompt || f.Template == InstructionPrompt
}
