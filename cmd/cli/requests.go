package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/data/chat"
)

// requestLine is a line of --prompts, or a prompt of the command line.
type requestLine struct {
	Prompt   *string   `json:"prompt,omitempty"`
	Messages []message `json:"messages,omitempty"`
	Adapter  string    `json:"adapter"`

	from string // FILE:LINE; "" for the command line
}

type message struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

func (r requestLine) isChat() bool { return r.Messages != nil }

// requestLines returns the lines of --prompts, or else one for each pair of prompt and adapter.
func (f generateFlags) requestLines(cmd *cobra.Command, args []string, adapters []carillon.Adapter) (all []requestLine, err error) {
	if f.prompts != "" {
		return f.readLines(cmd)
	}
	if len(adapters) == 0 {
		adapters = []carillon.Adapter{{}}
	}
	prompts, err := readPrompts(cmd, args)
	for _, p := range prompts {
		for _, a := range adapters {
			all = append(all, requestLine{Prompt: &p, Adapter: a.Name})
		}
	}
	return all, err
}

// readLines reads the lines of --prompts. It skips empty ones.
func (f generateFlags) readLines(cmd *cobra.Command) (all []requestLine, err error) {
	var text []byte
	name := f.prompts
	if name == "-" {
		name = "standard input"
		text, err = io.ReadAll(cmd.InOrStdin())
	} else {
		text, err = os.ReadFile(name)
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		r := requestLine{from: fmt.Sprintf("%s:%d", name, i+1)}
		if err := r.read(line); err != nil {
			return nil, fmt.Errorf("%s: %w", r.from, err)
		}
		all = append(all, r)
	}
	if err == nil && all == nil {
		err = fmt.Errorf("%s: there are no requests", name)
	}
	return all, err
}

// read parses a line. An unknown key is an error, because it may be a misspelled one.
func (r *requestLine) read(line []byte) error {
	const expected = `expected {"prompt": "…"} or {"messages": [{"role": "…", "content": "…"}]}, optionally with "adapter": "NAME"`
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(line, &keys); err != nil {
		return fmt.Errorf("%w; %s", err, expected)
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !slices.Contains([]string{"prompt", "messages", "adapter"}, key) {
			return fmt.Errorf("key %q is unknown; %s", key, expected)
		}
	}
	if err := json.Unmarshal(line, r); err != nil {
		return fmt.Errorf("%w; %s", err, expected)
	}
	if (r.Prompt == nil) == (len(r.Messages) == 0) {
		return fmt.Errorf("it needs either prompt or messages; %s", expected)
	}
	for i, m := range r.Messages {
		if m.Role == "" {
			return fmt.Errorf("message %d has no role; expected system, user or assistant", i+1)
		}
	}
	return nil
}

// readPrompts returns the arguments, or standard input if the only argument is -.
func readPrompts(cmd *cobra.Command, args []string) ([]string, error) {
	if len(args) != 1 || args[0] != "-" {
		return args, nil
	}
	text, err := io.ReadAll(cmd.InOrStdin())
	if err != nil {
		return nil, fmt.Errorf("read the prompt: %w", err)
	}
	return []string{string(text)}, nil
}

// requests converts the lines, and names the model of each. With --chat a prompt becomes a user's message.
func (f generateFlags) requests(ctx context.Context, models *namedModels, lines []requestLine) ([]carillon.Request, error) {
	all := make([]carillon.Request, len(lines))
	for i, line := range lines {
		var err error
		if all[i].Model, lines[i].Adapter, err = models.get(ctx, line.Adapter); err != nil {
			return nil, fmt.Errorf("%s: %w", cmp.Or(line.from, "request"), err)
		}
		if line.Prompt != nil && !f.chat {
			all[i].Prompt = *line.Prompt
			continue
		}
		if line.Prompt != nil {
			line.Messages = []message{{"user", *line.Prompt}}
		}
		for _, m := range line.Messages {
			all[i].Messages = append(all[i].Messages, carillon.Message{Role: m.Role, Content: m.Content})
		}
		all[i].Messages = chat.WithSystem(f.system, all[i].Messages)
	}
	return all, nil
}

// namedModels are the models that a request may name.
type namedModels struct {
	adapters []carillon.Adapter // none: the only model is the base
	models   []*carillon.Model
	base     *carillon.Model // nil: not opened yet
}

// get returns a model and its name. "" is the adapter without a name, or the only one, or else the base alone.
func (n *namedModels) get(ctx context.Context, name string) (m *carillon.Model, _ string, err error) {
	names := []string{strconv.Quote(baseName)}
	for i, a := range n.adapters {
		if a.Name == name || name == "" && len(n.adapters) == 1 {
			return n.models[i], a.Name, nil
		} else if a.Name != "" {
			names = append(names, strconv.Quote(a.Name))
		}
	}
	switch {
	case name != "" && name != baseName:
		return nil, "", fmt.Errorf("unknown adapter %q; expected one of %s", name, strings.Join(names, ", "))
	case len(n.adapters) == 0:
		n.base = n.models[0]
	case n.base == nil:
		n.base, err = n.models[0].PlainBase(ctx)
	}
	return n.base, baseName, err
}

// printAnswer prints an answer as JSON or as text. The text follows the adapter's name if
// several adapters answer the prompts of the command line.
func (f generateFlags) printAnswer(w io.Writer, r requestLine, a carillon.Answer) error {
	if f.json {
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		return e.Encode(struct {
			requestLine
			Text      string `json:"text"`
			Reasoning string `json:"reasoning,omitempty"`
			Tokens    int    `json:"tokens"`
			Cut       bool   `json:"cut,omitempty"`
		}{r, a.Text, a.Reasoning, a.Tokens, a.Cut})
	}
	if r.from == "" && len(f.adapters) > 1 {
		a.Text = cmp.Or(r.Adapter, "adapter") + ": " + a.Text
	}
	_, err := fmt.Fprintln(w, a.Text)
	return err
}
