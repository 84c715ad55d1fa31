package translate

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"strings"
)

// format is a prompt format of one's own in Axolotl: the keys under a dataset's type.
type format values

func (f format) get(name, otherwise string) string { return cmp.Or(textOf(f[name]), otherwise) }

// format returns a format for the section's data. As in Axolotl, records without the field of the system message get system_prompt.
func (s *section) format(keys values) format {
	f := format(maps.Clone(keys))
	switch name := f.get("field_system", "system"); {
	case s.data.present[name] > 0:
		f["field_system"] = name
	case s.data.records > 0:
		delete(f, "field_system")
	}
	return f
}

// fitsAll reports whether one template writes the system messages of all records as Axolotl does, which leaves out
// system_format around an empty one.
func (f format) fitsAll(data Survey) bool {
	name := f.get("field_system", "")
	return name == "" || data.filled[name] == data.records ||
		data.present[name] == data.records && f.get("system_format", "{system}") == "{system}"
}

// hasInput reports whether the records have an input beside their instruction.
func (f format) hasInput() bool {
	return f["field_input"] != nil || strings.Contains(f.get("format", ""), "{input}")
}

// turn returns the key with the text around the instruction, and that text.
func (f format) turn() (name, text string) {
	switch {
	case f.hasInput():
		return "format", f.get("format", "{instruction} {input} ")
	case f["no_input_format"] == nil && f["format"] != nil:
		return "format", f.get("format", "")
	}
	return "no_input_format", f.get("no_input_format", "{instruction} ")
}

// system returns what stands for {system} in a template, or "" if nothing does.
func (f format) system() string {
	if name := f.get("field_system", ""); name != "" {
		return "{" + name + "}"
	}
	return strings.NewReplacer("{", "{{", "}", "}}").Replace(f.get("system_prompt", ""))
}

// template returns the format as a dataset's template.
func (f format) template() (string, error) {
	_, turn := f.turn()
	text, err := fill(turn, map[string]string{
		"{instruction}": "{" + f.get("field_instruction", "instruction") + "}", "{input}": "{" + f.get("field_input", "input") + "}",
	})
	if f.system() == "" || err != nil {
		return text, err
	}
	system, err := fill(f.get("system_format", "{system}"), map[string]string{"{system}": f.system()})
	return system + text, err
}

// braces finds the parts of a Python format string that are not plain text.
var braces = regexp.MustCompile(`\{\{|\}\}|\{[^{}]*\}|[{}]`)

// fill replaces the placeholders of a format. Doubled braces stay, because they mean the same in a template.
func fill(text string, with map[string]string) (_ string, err error) {
	text = braces.ReplaceAllStringFunc(text, func(part string) string {
		if with[part] == "" && part != "{{" && part != "}}" {
			err = fmt.Errorf("a format has %s; expected {instruction} and {input}, {system} in system_format, and other braces doubled",
				part)
		}
		return cmp.Or(with[part], part)
	})
	return text, err
}

// promptFormat translates a type that has keys.
func promptFormat(k key) Note {
	f := k.format(k.value.(values))
	if !f.fitsAll(k.data) {
		return refused("only some records have a system message in the field %s, and all get one template; make two datasets",
			f["field_system"])
	}
	template, err := f.template()
	if err != nil {
		return refused("%v", err)
	}
	for here, value := range (values{"type": "prompt_completion", "template": template, "output": f.get("field_output", "output")}) {
		if n := k.keep(here, value, ""); n.Fate == Refused {
			return n
		}
	}
	return open(k)
}

// promptPart says what became of a key of a format, which promptFormat has translated as a whole.
func promptPart(k key) Note {
	f := k.format(k.from)
	turn, text := f.turn()
	switch _, isText := k.value.(string); {
	case !isText:
		return refused("expected a text")
	case strings.HasPrefix(k.name, "field_") && strings.ContainsAny(k.text(), "{}"):
		return refused("expected a field without braces in its name")
	case k.name == "no_input_format" && f.hasInput() && k.value != strings.ReplaceAll(text, "{input}", ""):
		return refused("all records get one template; remove this key to use format for all, or make two datasets")
	case strings.HasSuffix(k.name, "format") && k.name != "system_format" && k.name != turn:
		return harmless(turn + " is used for all records")
	case k.name == "field_system" && f["field_system"] == nil:
		return harmless("no record has this field")
	case k.name == "system_prompt" && f["field_system"] != nil:
		return harmless("field_system decides")
	case k.name == "system_format" && f.system() == "":
		return harmless("there is no system message")
	}
	return partOf("template")(k)
}
