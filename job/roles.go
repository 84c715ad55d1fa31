package job

// Roles maps the roles in data and in roles_to_train to those of chat templates. A tool call is an
// answer of the assistant, and has a loss.
var Roles = map[string]string{
	"system": "system", "developer": "system",
	"user": "user", "human": "user", "prompter": "user",
	"assistant": "assistant", "gpt": "assistant", "bot": "assistant", "model": "assistant", "chatgpt": "assistant",
	"function_call": "assistant", "tool_call": "assistant",
	"tool": "tool", "function": "tool", "observation": "tool", "ipython": "tool", "function_response": "tool", "tool_response": "tool",
}

// IsCallRole reports whether the content of a message with this role is a tool call, as in the files of LLaMA-Factory and ms-swift.
func IsCallRole(name string) bool { return name == "function_call" || name == "tool_call" }
