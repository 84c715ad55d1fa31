package chat

import (
	"encoding/json"
	"fmt"
	"maps"

	"carillon/internal/data/ordered"
	"carillon/internal/jinja"
	"carillon/job"
)

func variablesOf(kwargs job.Kwargs) ordered.Object {
	if !json.Valid([]byte(kwargs)) {
		return nil
	}
	variables, _ := ordered.Parse([]byte(kwargs)).(ordered.Object)
	return variables
}

// With returns the template with more variables, which replace those of the same names.
func (c *Template) With(kwargs job.Kwargs) *Template {
	with := *c
	with.values = maps.Clone(c.values)
	for _, v := range variablesOf(kwargs) {
		with.values[v.Key] = templateValue(v.Value)
	}
	return &with
}

// CheckReads returns an error for a new variable that the template never reads.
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

// setDefault renders a Jinja statement that gives a variable a default value. It gets the value's literal by printing a
// list of one item and cutting off the brackets.
var setDefault, _ = jinja.Parse(
	`{{ "{{% set {0} = {0} if {0} is defined and {0} is not none else {1} %}}\n".format(name, ([value] | string)[1:-1]) }}`)

// TextWithDefaults returns the text of a template that uses kwargs unless its caller passes other values.
func (c *Template) TextWithDefaults(kwargs job.Kwargs) (text string) {
	for _, v := range variablesOf(kwargs) {
		if c.template.Reads(v.Key) {
			values := map[string]any{"name": v.Key, "value": templateValue(v.Value)}
			tag, _ := setDefault.Render(values) // Training has already accepted the value.
			text += tag
		}
	}
	return text + c.text
}
