package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"carillon/data"
	"carillon/model/infer"
)

// request is a request to a model, with its source.
type request struct {
	infer.Request
	line  string // FILE:LINE; "" if it is from the command line
	input requestLine
}

// isChat reports whether a request is a conversation.
func (r request) isChat() bool { return r.Messages != nil }

// requestLine is a line of --prompts.
type requestLine struct {
	Prompt   *string   `json:"prompt,omitempty"`
	Messages []message `json:"messages,omitempty"`
	Adapter  string    `json:"adapter"`
}

type message struct {
	Role    string `json:"role"`
	Content string `json:"content"`
}

// requests returns the lines of --prompts, or else a request for each pair of prompt and
// adapter.
func (f generateFlags) requests(cmd *cobra.Command, prompts []string, adapters []infer.Adapter) ([]request, error) {
	if f.prompts != "" {
		return f.readRequests(cmd)
	}
	prompts, err := readPrompts(cmd, prompts)
	if err != nil {
		return nil, err
	}
	if len(adapters) == 0 {
		adapters = []infer.Adapter{{}}
	}
	var all []request
	for _, p := range prompts {
		for _, a := range adapters {
			r := request{input: requestLine{Prompt: &p, Adapter: a.Name}}
			r.Request = f.newRequest(r.input)
			all = append(all, r)
		}
	}
	return all, nil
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

// readRequests reads the lines of --prompts. It skips empty ones.
func (f generateFlags) readRequests(cmd *cobra.Command) ([]request, error) {
	name, in := "standard input", cmd.InOrStdin()
	if f.prompts != "-" {
		file, err := os.Open(f.prompts)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		name, in = f.prompts, file
	}
	var all []request
	lines := bufio.NewReader(in)
	for n := 1; ; n++ {
		line, end := lines.ReadBytes('\n')
		if end != nil && !errors.Is(end, io.EOF) {
			return nil, fmt.Errorf("read %s: %w", name, end)
		}
		if line = bytes.TrimSpace(line); len(line) > 0 {
			r := request{line: fmt.Sprintf("%s:%d", name, n)}
			if err := r.input.read(line); err != nil {
				return nil, fmt.Errorf("%s: %w", r.line, err)
			}
			r.Request = f.newRequest(r.input)
			all = append(all, r)
		}
		if end != nil {
			break
		}
	}
	if all == nil {
		return nil, fmt.Errorf("%s: there are no requests", name)
	}
	return all, nil
}

// read parses a line. An unknown key is an error, because it may be a misspelled one.
func (r *requestLine) read(line []byte) error {
	const want = `want {"prompt": "…"} or {"messages": [{"role": "…", "content": "…"}]}, optionally with "adapter": "NAME"`
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(line, &keys); err != nil {
		return fmt.Errorf("%w; %s", err, want)
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !slices.Contains([]string{"prompt", "messages", "adapter"}, key) {
			return fmt.Errorf("key %q is unknown; %s", key, want)
		}
	}
	if err := json.Unmarshal(line, r); err != nil {
		return fmt.Errorf("%w; %s", err, want)
	}
	if (r.Prompt == nil) == (len(r.Messages) == 0) {
		return fmt.Errorf("it needs either prompt or messages; %s", want)
	}
	for i, m := range r.Messages {
		if m.Role == "" {
			return fmt.Errorf("message %d has no role; want system, user or assistant", i+1)
		}
	}
	return nil
}

// newRequest converts a line to a request. With --chat a prompt becomes a user's message.
func (f generateFlags) newRequest(r requestLine) infer.Request {
	if r.Prompt != nil && !f.chat {
		return infer.Request{Adapter: r.Adapter, Prompt: *r.Prompt}
	}
	messages := r.Messages
	if r.Prompt != nil {
		messages = []message{{"user", *r.Prompt}}
	}
	all := make([]data.Message, len(messages))
	for i, m := range messages {
		all[i] = data.Message{Role: m.Role, Content: m.Content}
	}
	return infer.Request{Adapter: r.Adapter, Messages: data.WithSystem(f.system, all)}
}

// withLine adds the line of the wrong request to an error.
func withLine(err error, requests []request) error {
	var promptErr *infer.PromptError
	if !errors.As(err, &promptErr) || requests[promptErr.Prompt].line == "" {
		return err
	}
	return fmt.Errorf("%s: the prompt %s", requests[promptErr.Prompt].line, promptErr.Reason)
}

// printAnswer prints an answer as JSON or as text. The text follows the adapter's name if
// several adapters answer the prompts of the command line.
func (f generateFlags) printAnswer(w io.Writer, r request, a infer.Answer) error {
	if !f.json {
		var name string
		if r.line == "" && len(f.adapters) > 1 {
			name = a.Adapter + ": "
		}
		_, err := fmt.Fprintln(w, name+a.Text)
		return err
	}
	line := struct {
		requestLine
		Text   string `json:"text"`
		Tokens int    `json:"tokens"`
	}{r.input, a.Text, a.Tokens}
	line.Adapter = a.Adapter
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(line)
}
