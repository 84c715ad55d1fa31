// Package chat renders conversations with a model's chat template, as transformers' apply_chat_template does, and
// finds the tokens that have a loss. It also reads a model's answers: where they end, their reasoning, and their tool calls.
//
// Training, evaluation and serving all get their Template from the model's job.InputFormat, so they give the model the same tokens.
package chat

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"carillon/data/ordered"
	"carillon/internal/bounded"
	"carillon/internal/jinja"
	"carillon/internal/tokenizer"
	"carillon/internal/wordlist"
	"carillon/job"
)

//go:embed templates/*.jinja
var templates embed.FS

// ErrLimit matches the error of a template that has exceeded its limit of work or text. The template is at fault, so a caller should not
// go on with the next conversation.
var ErrLimit = jinja.ErrLimit

// Template renders conversations with a Jinja template. It is safe for concurrent
// use.
type Template struct {
	name     string // for errors
	text     string
	tok      *tokenizer.Tokenizer
	template *jinja.Template
	values   map[string]any // Jinja variables: special tokens such as bos_token, and chat_template_kwargs

	// overLimit keeps the error of the first rendering that exceeds a limit. Many renderings are mere tests, whose errors are ignored,
	// and each of them would spend another whole budget. It is nil in a template that goroutines may share.
	overLimit *error

	system string // the default system message, or ""
	frame  frame  // the tags that the template writes around a user message and its answer, such as [INST]

	needsCallIDs       bool // the template accepts no tool call without an id
	needsTextArguments bool // the template accepts the arguments of a call only as JSON text
	refusesSystem      bool // the template accepts no system message
	TrainOnInputs      bool // the recipe's train_on_inputs; set it before Encode
}

// Open returns the template for a recipe's chat_template. That is "" for the base model's own template, the text of a
// template, a file name that ends in .jinja, or the name of an embedded template.
func Open(template string, tok *tokenizer.Tokenizer) (*Template, error) {
	source, err := loadSource(template, tok)
	if err != nil {
		return nil, err
	}

	c := &Template{name: nameForErrors(template), text: source, tok: tok, values: map[string]any{}}
	if c.template, err = jinja.Parse(c.text); err != nil {
		return nil, fmt.Errorf("chat template %s: %w", c.name, err)
	}

	for _, role := range []string{"bos", "eos", "unk", "sep", "pad", "cls", "mask"} {
		if text := tok.SpecialText(role + "_token"); text != "" {
			c.values[role+"_token"] = text
		}
	}

	// Refuse an endless loop now, while its budget is that of the short test conversations.
	c.overLimit = new(error)
	c.probeRequirements()
	c.frame = c.findFrame()
	if *c.overLimit != nil {
		return nil, *c.overLimit
	}

	c.overLimit = nil
	return c, nil
}

// probeRequirements renders test conversations, and records which forms of messages the template requires.
func (c *Template) probeRequirements() {
	accepts := func(messages []Message) bool {
		_, err := c.render(messages, nil, noGenerationPrompt)
		return err == nil
	}

	plain := []Message{{Role: "user", Content: "b"}, {Role: "assistant", Content: "c"}}
	c.refusesSystem = !accepts(WithSystem("a", plain)) && accepts(plain)

	// Probe the arguments before the ids, because a template may have both requirements. Once needsTextArguments is
	// set, render converts the arguments itself, so they cannot make the second probe fail.
	withIDs := withCallIDs(probeCall())
	c.needsTextArguments = !accepts(withIDs) && accepts(withTextArguments(withIDs))
	c.needsCallIDs = !accepts(probeCall()) && accepts(withIDs)
}

// OpenFormat returns the template of an input format, with its variables and its system message.
func OpenFormat(format job.InputFormat, tok *tokenizer.Tokenizer) (*Template, error) {
	c, err := Open(format.ChatTemplate, tok)
	if err != nil {
		return nil, err
	}

	c = c.With(format.ChatTemplateKwargs)
	c.frame = c.findFrame() // The variables may change the tags that the template writes.
	c.system = format.System
	c.TrainOnInputs = format.TrainOnInputs
	return c, nil
}

// complete adds the default system message to a conversation, and adapts the messages to what the template accepts.
func (c *Template) complete(x Conversation) Conversation {
	x.Messages = c.frame.withoutEnds(x.Messages)
	x.Messages = c.mergeSystem(WithSystem(c.system, x.Messages))
	if c.needsCallIDs {
		x.Messages = withCallIDs(x.Messages)
	}
	return x
}

// mergeSystem moves the system message into the first user message, for templates that reject the system role, such
// as Gemma's. What is trained of each message stays the same.
func (c *Template) mergeSystem(messages []Message) []Message {
	if !c.refusesSystem || len(messages) < 2 || messages[0].Role != "system" || messages[1].Role != "user" {
		return messages
	}

	merged := slices.Clone(messages[1:])
	system := messages[0]
	user := messages[1]
	prefix := system.Content + "\n\n"

	isTrained := func(m Message) bool { return m.HasLoss() || (c.TrainOnInputs && m.Loss != LossOff) }
	switch {
	case isTrained(user) && !isTrained(system):
		system.NoLoss = []TextRange{{From: 0, To: len(prefix)}}
	case isTrained(system) && !isTrained(user):
		merged[0].Loss = system.Loss
		user.NoLoss = []TextRange{{From: 0, To: len(user.Content)}}
	}

	merged[0].Content = prefix + user.Content
	merged[0].NoLoss = slices.Clone(system.NoLoss)
	for _, part := range user.NoLoss {
		merged[0].NoLoss = append(merged[0].NoLoss, TextRange{From: len(prefix) + part.From, To: len(prefix) + part.To})
	}
	return merged
}

// checkTools returns an error if the template ignores the tools or the tool calls of a conversation.
func (c *Template) checkTools(x Conversation) error {
	var calls []string
	withoutCalls := slices.Clone(x.Messages)
	for i, m := range x.Messages {
		calls = append(calls, m.Calls()...)
		withoutCalls[i].Fields = slices.DeleteFunc(slices.Clone(m.Fields), func(f ordered.Field) bool { return f.Key == CallsField })
	}

	if err := c.checkRendersTools(x, Conversation{Messages: x.Messages}, FunctionNames(x.Tools)); err != nil {
		return err
	}
	if err := c.checkRendersTools(x, Conversation{Messages: withoutCalls, Tools: x.Tools}, calls); err != nil {
		return err
	}
	return c.checkParallelCalls(x)
}

// checkParallelCalls returns an error if the template writes only the first call of a message.
func (c *Template) checkParallelCalls(x Conversation) error {
	i := slices.IndexFunc(x.Messages, func(m Message) bool { return len(m.ToolCalls()) > 1 })
	if i < 0 {
		return nil
	}

	text, err := c.render(x.Messages, x.Tools, noGenerationPrompt)
	if err != nil {
		return err
	}

	fewer := slices.Clone(x.Messages)
	fewer[i] = fewer[i].WithCalls(fewer[i].ToolCalls()[:1])

	// If the text stays the same with only the first call, the template ignores the others. An error is fine here:
	// a template that fails without the removed calls evidently uses them.
	if other, _ := c.render(fewer, x.Tools, noGenerationPrompt); other == text {
		return fmt.Errorf("chat template %s: it renders only the first tool call of message %d; "+
			"give each call its own message and result, or use another chat_template", c.name, i+1)
	}
	return nil
}

// checkRendersTools returns an error if the template leaves out the tool definitions or the tool calls of x.
// stripped is a copy of x without them. The rendered text of x must differ from that of the copy, and must
// contain each of the given function names.
func (c *Template) checkRendersTools(x, stripped Conversation, names []string) error {
	if names == nil {
		return nil
	}

	text, err := c.render(x.Messages, x.Tools, noGenerationPrompt)
	if err != nil {
		return err
	}

	// Ignore an error: a template that fails without the tools or calls evidently uses them.
	other, _ := c.render(stripped.Messages, stripped.Tools, noGenerationPrompt)
	for _, name := range names {
		if text == other || !strings.Contains(text, name) {
			return fmt.Errorf("chat template %s: it does not render tools or tool calls, such as %q; "+
				"use a base model that was trained with tools, or set chat_template: chatml", c.name, name)
		}
	}
	return nil
}

// loadSource is like TemplateText, but returns the base model's own template for "".
func loadSource(template string, tok *tokenizer.Tokenizer) (string, error) {
	if template != "" {
		return TemplateText(template)
	}

	source := tok.ChatTemplate()
	if source == "" {
		return "", fmt.Errorf(
			"the base model has no chat template: set chat_template to one of %s, or to a file that ends in .jinja",
			wordlist.JoinBySimilarity(templateNames(), ""))
	}
	return source, nil
}

// nameForErrors returns the words that follow "chat template" in an error about a recipe's chat_template.
func nameForErrors(template string) string {
	switch {
	case template == "":
		return "of the base model"
	case isTemplateText(template):
		return "of the recipe"
	}
	return template
}

// TemplateText resolves a recipe's chat_template, as described at Open, to Jinja source. It returns "" for "".
func TemplateText(template string) (string, error) {
	if template == "" || isTemplateText(template) {
		return template, nil
	}

	if strings.HasSuffix(template, ".jinja") {
		source, err := bounded.ReadFile(template, bounded.Config)
		if err != nil {
			return "", fmt.Errorf("chat_template: %w", err)
		}
		return string(source), nil
	}

	source, err := templates.ReadFile("templates/" + template + ".jinja")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) {
		return "", fmt.Errorf("chat_template %q is unknown: expected one of %s, or a file that ends in .jinja",
			template, wordlist.JoinBySimilarity(templateNames(), template))
	}
	return string(source), err
}

// isTemplateText reports whether a chat_template value is Jinja source, rather than a name or a path.
func isTemplateText(template string) bool { return strings.Contains(template, "{") }

// templateNames returns the names of the embedded templates.
func templateNames() map[string]bool {
	files, _ := templates.ReadDir("templates") // The directory is embedded, so it exists.
	names := map[string]bool{}
	for _, f := range files {
		names[strings.TrimSuffix(f.Name(), filepath.Ext(f.Name()))] = true
	}
	return names
}

// These constants name the generationPrompt argument of render and renderStart.
const (
	addGenerationPrompt = true
	noGenerationPrompt  = false
)

// render renders the messages. With a generation prompt, the text ends where the
// assistant's next answer starts.
func (c *Template) render(messages []Message, tools []any, generationPrompt bool) (string, error) {
	turns, err := c.prepare(messages)
	if err != nil {
		return "", err
	}
	return c.renderTurns(turns, tools, generationPrompt)
}

// prepare converts each message for the template.
func (c *Template) prepare(messages []Message) (turns []any, _ error) {
	if c.needsTextArguments {
		messages = withTextArguments(messages)
	}

	for _, m := range messages {
		turn, err := jinja.Prepare(m.forTemplate())
		if err != nil {
			return nil, fmt.Errorf("chat template %s: %w", c.name, err)
		}
		turns = append(turns, turn)
	}
	return turns, nil
}

// renderTurns is render for messages from prepare.
func (c *Template) renderTurns(turns, tools []any, generationPrompt bool) (string, error) {
	if c.overLimit != nil && *c.overLimit != nil {
		return "", *c.overLimit
	}

	values := map[string]any{"messages": turns, "add_generation_prompt": generationPrompt, "tools": nil, "documents": nil}
	if len(tools) > 0 {
		values["tools"] = templateValue(tools)
	}
	maps.Copy(values, c.values)

	text, err := c.template.Render(values)
	if err == nil {
		return text, nil
	}

	err = fmt.Errorf("chat template %s: %w", c.name, err)
	if c.overLimit != nil && errors.Is(err, ErrLimit) {
		*c.overLimit = err
	}
	return "", err
}

// Name returns the template's name, for errors.
func (c *Template) Name() string { return c.name }

// Text returns the template's source.
func (c *Template) Text() string { return c.text }
