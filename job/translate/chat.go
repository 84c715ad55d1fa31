package translate

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// chatTemplate is a chat template that the other program knows by name.
type chatTemplate struct {
	of     program
	names  string // separated by spaces
	family string // a regular expression: base models with it in their lowercase name have the template themselves
	here   string // for other base models: a name or the text of a template; "": none
}

var chatTemplates = []chatTemplate{
	{both, "chatml qwen3_nothink qwen3_5_nothink", "", "chatml"},
	{both, "llama3", "", "llama3"},
	{both, "gemma gemma2 gemma3", "", "gemma"},
	{both, "gemma4 gemma4n gemma4_unified", "gemma-?4.*-it", ""},
	{both, "alpaca", "", "alpaca"},
	{both, "qwen3", `qwen3([^.]|$)`, ""},
	{both, "qwen3_5", `qwen3[._]5`, ""},
	{llamaFactory, "qwen3_6", `qwen3[._]6`, ""},
	{both, "qwen qwen_25", "qwen2.5", chatML("You are Qwen, created by Alibaba Cloud. You are a helpful assistant.")},
	{axolotl, "mistral_v1", "", "mistral"},
	{both, "mistral mistral_v2v3 mistral_v3_tekken mistral_v7_tekken mistral_small ministral ministral3", "mi(ni)?stral", ""},
	{both, "phi phi_35", "", tagged("<|%s|>\n", "<|end|>\n", "")},
	{axolotl, "phi_3", "", "{{ bos_token }}" + tagged("<|%s|>\n", "<|end|>\n", "")},
	{axolotl, "phi_4", "phi-4-reasoning", ""},
	{llamaFactory, "phi4", "", tagged("<|im_start|>%s<|im_sep|>", "<|im_end|>", "")},
	{llamaFactory, "phi4_mini", "", tagged("<|%s|>", "<|end|>", "")},
	{llamaFactory, "granite3 granite4", "granite", ""},
	{llamaFactory, "lfm2", "", chatML("You are a helpful AI assistant.")},
	{llamaFactory, "llama2", "", "llama2"},
	{llamaFactory, "default", "", turns("System: %s"+eos+"\n", "Human: %s"+eos+"\nAssistant:", "%s"+eos+"\n", "")},
	{
		llamaFactory, "zephyr", "",
		turns("<|system|>\n%s"+eos, "<|user|>\n%s"+eos+"<|assistant|>\n", "%s"+eos, "You are Zephyr, a helpful assistant."),
	},
}

// eos stands for the tokenizer's end of text in the formats of turns.
const eos = "\x00"

// turns returns a Jinja template that writes each message in the format of its role, where %s is its text.
// usualSystem is the system message of conversations without one.
func turns(system, user, assistant, usualSystem string) string {
	write := func(format, text string) string {
		return "{{ '" + strings.NewReplacer("\n", `\n`, eos, "' + eos_token + '", "%s", "' + "+text+" + '").Replace(format) + "' }}"
	}
	start := ""
	if usualSystem != "" {
		start = "{% if messages[0].role != 'system' %}" + write(system, "'"+usualSystem+"'") + "{% endif %}"
	}
	return start + "{% for m in messages %}{% if m.role == 'system' %}" + write(system, "m.content") +
		"{% elif m.role == 'user' %}" + write(user, "m.content") + "{% elif m.role == 'assistant' %}" + write(assistant, "m.content") +
		"{% else %}{{ raise_exception('this template has no role ' + m.role) }}{% endif %}{% endfor %}"
}

var ownTemplate = harmless("the base model's own is used")

// templateNamed returns the other program's chat template of a name, or the zero value.
func (r *recipe) templateNamed(name string) chatTemplate {
	for _, t := range chatTemplates {
		if t.of&r.program != 0 && slices.Contains(strings.Fields(t.names), name) {
			return t
		}
	}
	return chatTemplate{}
}

// isOwnTemplate reports whether a name stands for the base model's own chat template.
func (r *recipe) isOwnTemplate(name string) bool {
	base := cmp.Or(textOf(r.top.from["model_name_or_path"]), textOf(r.top.from["base_model"]))
	family := r.templateNamed(name).family
	return strings.HasPrefix(name, "tokenizer_default") || family != "" && regexp.MustCompile(family).MatchString(strings.ToLower(base))
}

// keepTemplate translates the name of a chat template.
func (k key) keepTemplate(name string) Note {
	here := k.templateNamed(name).here
	switch {
	case k.isOwnTemplate(name):
		return ownTemplate
	case here == "":
		return refused("this chat template is not known here for this base model; remove the key to use the model's own, " +
			"or to name a Jinja file as chat_template in the imported recipe")
	}
	return k.top.keep("chat_template", here, "")
}

// chatML returns the template ChatML with a system message for conversations without one.
func chatML(usualSystem string) string {
	return tagged("<|im_start|>%s\n", "<|im_end|>\n", usualSystem)
}

// tagged is turns for a template that writes each message between start, where %s is its role, and end.
func tagged(start, end, usualSystem string) string {
	tag := func(role string) string { return fmt.Sprintf(start, role) }
	return turns(tag("system")+"%s"+end, tag("user")+"%s"+end+tag("assistant"), "%s"+end, usualSystem)
}

// shareGPT translates the type sharegpt of Axolotl 0.4, whose key conversation names the template.
func shareGPT(k key) Note {
	if others, _ := k.chatChoices(); k.from["conversation"] != "chatml" || len(others) > 0 {
		return refused("it is known only with conversation: chatml, for all conversations; " +
			"or use type: chat_template, with field_messages: conversations and message_property_mappings: {role: from, content: value}")
	}
	if n := k.top.keep("chat_template", chatML("You are a helpful assistant."), ""); n.Fate == Refused {
		return n
	}
	return k.keep("type", "sharegpt", "")
}

func conversation(k key) Note {
	if k.from["type"] != "sharegpt" {
		return harmless("only type sharegpt uses it")
	}
	return Note{Fate: Kept, Here: "chat_template"}
}

// choice is what some keys of Axolotl say about the chat template. Without a name, they say nothing.
type choice struct{ name, jinja string }

func choiceOf(from values) choice {
	c := choice{textOf(from["chat_template"]), textOf(from["chat_template_jinja"])}
	if c.name == "jinja" || c.name == "" && c.jinja != "" {
		return choice{"jinja", c.jinja}
	}
	return choice{name: c.name}
}

// hasChats reports whether a dataset of Axolotl may have conversations.
func hasChats(d values) bool { return d["type"] == "chat_template" || d["type"] == nil }

// chatChoices returns the different chat templates of Axolotl's datasets, and whether one takes that of the recipe.
func (r *recipe) chatChoices() (all map[choice]bool, inherited bool) {
	all = map[choice]bool{}
	for _, item := range slices.Concat(listOf(r.top.from["datasets"]), listOf(r.top.from["test_datasets"])) {
		if d, _ := item.(values); hasChats(d) {
			all[cmp.Or(choiceOf(d), choiceOf(r.top.from), choice{name: "tokenizer_default"})] = true
			inherited = inherited || choiceOf(d).name == ""
		}
	}
	return all, inherited
}

// axolotlTemplate translates chat_template and chat_template_jinja, of the recipe or of a dataset.
func axolotlTemplate(k key) Note {
	all, inherited := k.chatChoices()
	c := choiceOf(k.from)
	isTop := k.section == k.top
	switch {
	case c.name == "" || c.name == "jinja" && c.jinja == "":
		return refused("expected the name of a chat template, or its text in chat_template_jinja")
	case isTop && !inherited, !isTop && !hasChats(k.from):
		return harmless("no conversation is rendered with it")
	case len(all) > 1:
		return refused("the datasets have %d chat templates; expected one for all", len(all))
	case c.name == "jinja":
		return k.top.keep("chat_template", c.jinja, "")
	case k.name == "chat_template_jinja":
		return harmless(fmt.Sprintf("chat_template is %s, not jinja", c.name))
	}
	return k.keepTemplate(c.name)
}

func axolotlKwargs(k key) Note {
	if all, _ := k.chatChoices(); len(all) == 0 {
		return harmless("no conversation is rendered with them")
	}
	return k.keep(k.name, k.value, "")
}

// enableThinking translates LLaMA-Factory's key, which only its templates for reasoning models use.
func enableThinking(k key) Note {
	if k.templateNamed(textOf(k.from["template"])).here != "" {
		return harmless("the chat template has no reasoning")
	}
	return k.keep("chat_template_kwargs", values{k.name: k.value}, "reasoning is never removed from the data")
}
