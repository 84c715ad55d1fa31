package chat

import (
	"encoding/json"
	"fmt"
	"maps"

	"carillon/data/ordered"
	"carillon/internal/jinja"
	"carillon/job"
)

// variablesOf parses chat_template_kwargs, such as {"enable_thinking": false}. It returns nil if they are not a JSON
// object.
func variablesOf(kwargs job.Kwargs) ordered.Object {
	if !json.Valid([]byte(kwargs)) {
		return nil
	}
	variables, _ := ordered.Parse([]byte(kwargs)).(ordered.Object)
	return variables
}

// With returns a copy of the template that renders with the Jinja variables in kwargs. They override existing
// variables of the same names.
func (c *Template) With(kwargs job.Kwargs) *Template {
	clone := *c
	clone.values = maps.Clone(c.values)
	for _, v := range variablesOf(kwargs) {
		clone.values[v.Key] = templateValue(v.Value)
	}
	return &clone
}

// forConversation returns a copy of the template for the renderings of one conversation. The copy is not safe for concurrent use.
func (c *Template) forConversation(x Conversation) *Template {
	clone := c.With(x.Kwargs)
	clone.overLimit = new(error)
	return clone
}

// CheckReads returns an error if kwargs contains a variable that the template never reads, because setting it would
// have no effect. Variables that are already set, such as bos_token, are always accepted.
func (c *Template) CheckReads(kwargs job.Kwargs) error {
	if kwargs != "" && !json.Valid([]byte(kwargs)) {
		return fmt.Errorf("chat_template_kwargs: %.60q; expected a JSON object", kwargs)
	}

	for _, v := range variablesOf(kwargs) {
		if _, isSet := c.values[v.Key]; !isSet && !c.template.Reads(v.Key) {
			return fmt.Errorf("chat_template_kwargs: %.60q has no effect, because chat template %s never reads it", v.Key, c.name)
		}
	}
	return nil
}

// setDefault is a Jinja template whose output is a Jinja statement. For the name x and the value "low", it renders:
//
//	{% set x = x if x is defined and x is not none else 'low' %}
//
// To get the quoted literal, it prints the list ['low'] and cuts off the brackets.
var setDefault, _ = jinja.Parse(
	`{{ "{{% set {0} = {0} if {0} is defined and {0} is not none else {1} %}}\n".format(name, ([value] | string)[1:-1]) }}`)

// TextWithDefaults returns the template's source, preceded by statements that make kwargs the default values of its
// variables. Whoever renders that source can still override them.
func (c *Template) TextWithDefaults(kwargs job.Kwargs) (text string) {
	for _, v := range variablesOf(kwargs) {
		if c.template.Reads(v.Key) {
			values := map[string]any{"name": v.Key, "value": templateValue(v.Value)}

			// Ignore the error, because the same value was already rendered for training.
			statement, _ := setDefault.Render(values)
			text += statement
		}
	}
	return text + c.text
}
