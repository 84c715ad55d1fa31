package job

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Roles maps the role names in datasets and in roles_to_train to those of chat templates. A tool call counts as
// a message of the assistant, so it contributes to the loss.
var Roles = map[string]string{
	"system": "system", "developer": "system",
	"user": "user", "human": "user", "prompter": "user",
	"assistant": "assistant", "gpt": "assistant", "bot": "assistant", "model": "assistant", "chatgpt": "assistant",
	"function_call": "assistant", "tool_call": "assistant",
	"tool": "tool", "function": "tool", "observation": "tool", "ipython": "tool", "function_response": "tool", "tool_response": "tool",
}

// IsCallRole reports whether the content of a message with this role is a tool call, as in the files of LLaMA-Factory and ms-swift.
func IsCallRole(name string) bool { return name == "function_call" || name == "tool_call" }

// RolesByName returns the chat role for each name in d.Roles. It fails if a key is not a role of chat templates, or if a
// name has two roles.
func (d Dataset) RolesByName() (map[string]string, error) {
	byName := map[string]string{}
	for _, role := range slices.Sorted(maps.Keys(d.Roles)) {
		isChatRole := role != "" && Roles[role] == role // as opposed to an alias, such as "human"
		if !isChatRole {
			return nil, fmt.Errorf("%q; expected system, user, assistant or tool, as in {assistant: [agent]}", role)
		}

		for _, name := range d.Roles[role] {
			if other, isTaken := byName[name]; isTaken && other != role {
				return nil, fmt.Errorf("%q is both %s and %s; expected one role for each name", name, other, role)
			}
			byName[name] = role
		}
	}
	return byName, nil
}

// Kwargs are the extra variables of a chat template: a JSON object, or "" for none. Decoding sorts the keys, so that equal
// variables compare equal.
type Kwargs string

// MarshalJSON implements json.Marshaler.
func (k Kwargs) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(k, "{}")), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (k *Kwargs) UnmarshalJSON(text []byte) error {
	var values map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&values) != nil {
		return ErrNotKwargs
	}

	for _, name := range slices.Sorted(maps.Keys(values)) {
		_, isText := values[name].(string)
		switch {
		case name == "messages" || name == "tools" || name == "add_generation_prompt":
			return fmt.Errorf("%s comes from the conversation; expected other variables", name)
		case name == "enable_thinking" && isText:
			// Jinja would treat the strings "no" and "false" as true.
			return fmt.Errorf("%s is the text %.40q; expected true or false", name, values[name])
		}
	}

	*k = ""
	if len(values) > 0 {
		*k = Kwargs(Canonical(values))
	}
	return nil
}

// ErrNotKwargs is returned if chat_template_kwargs is not a JSON object.
var ErrNotKwargs = errors.New("expected names with values, such as {enable_thinking: false}")
