package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"carillon/data"
	"carillon/job"
	"carillon/model/infer"
)

// chatFlags are the flags of chat.
type chatFlags struct {
	generateFlags
	withBase bool
}

func chatCommand() *cobra.Command {
	var f chatFlags
	cmd := &cobra.Command{
		Use:   "chat [--base MODEL] [--adapter ADAPTER]",
		Short: "Has a conversation with a model",
		Long: `Has a conversation with a model, one message per line. /new starts another conversation, and
Ctrl-D ends the program. The model is loaded and compiled only once.

With several adapters (--adapter NAME=DIR), or with --with-base, each model answers every message
and remembers its own answers, so that you can compare them.`,
		Example: `  carillon chat --adapter out/chats/adapter --with-base`,
		Args:    arguments(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model`: a name on the Hugging Face Hub, a directory or a GGUF file")
	adapterFlag(cmd, &f.adapters, "")
	cmd.Flags().BoolVar(&f.withBase, "with-base", false, "let the base model answer, too")
	cmd.Flags().StringVar(&f.system, "system", "", "the `text` of a system message (default: the one that all conversations of the training had)")
	cmd.Flags().StringVar(&f.chatOptions.Template, "chat-template", "", "a `template` instead of the base model's, as in a recipe's chat_template")
	f.addSamplingFlags(cmd, 256)
	backendFlag(cmd, &f.backend)
	return cmd
}

func (f chatFlags) run(cmd *cobra.Command) error {
	adapters, err := parseAdapters(cmd, f.adapters)
	if err != nil {
		return err
	}
	if err := f.check(cmd, []string{""}, adapters); err != nil {
		return err
	}
	s, closeAll, err := f.open(cmd, adapters)
	if err != nil {
		return err
	}
	defer closeAll()
	c := conversation{flags: f, models: s, out: cmd.OutOrStdout()}
	for _, a := range adapters {
		c.names = append(c.names, a.Name)
	}
	if f.withBase || len(adapters) == 0 {
		c.names = append(c.names, infer.Base)
	}
	if err := c.check(); err != nil {
		return err
	}
	if err := c.shareSystem(); err != nil {
		return err
	}
	return c.run(cmd.Context(), cmd.InOrStdin())
}

// conversation is a user's conversation with several models.
type conversation struct {
	flags  chatFlags
	models *infer.Adapters
	names  []string         // of the models
	said   [][]data.Message // by model: the conversation so far
	out    io.Writer
}

// check returns an error if a model gives no answers.
func (c *conversation) check() error {
	for _, name := range c.names {
		m, err := c.models.Get(name)
		if err != nil {
			return err
		}
		s, err := m.Session()
		if err != nil {
			return err
		}
		if task := s.Task(); task != job.CausalLM && task != job.Seq2SeqLM {
			return fmt.Errorf("the model is for task_type %s and has no conversations: use carillon predict", task)
		}
	}
	return nil
}

// shareSystem gives the base model the system message of the only adapter, so that both answer the same conversation.
func (c *conversation) shareSystem() error {
	if !c.flags.withBase || len(c.names) != 2 {
		return nil
	}
	m, err := c.models.Get(c.names[0])
	if err == nil {
		c.flags.system = cmp.Or(c.flags.system, m.Input.System)
	}
	return err
}

// run answers each line, until the input or ctx ends.
func (c *conversation) run(ctx context.Context, in io.Reader) error {
	file, isFile := in.(*os.File)
	prompt := isFile && term.IsTerminal(int(file.Fd()))
	lines, readErr := readLines(in)
	for c.reset(); ; {
		if prompt {
			fmt.Fprint(c.out, "> ")
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case line, ok := <-lines:
			if !ok {
				return readErr()
			}
			if err := c.answer(ctx, strings.TrimSpace(line)); err != nil {
				return err
			}
		}
	}
}

// readLines reads lines in the background, because a read cannot be interrupted. The error is for when
// the channel is closed.
func readLines(in io.Reader) (<-chan string, func() error) {
	lines, scanner := make(chan string), bufio.NewScanner(in)
	scanner.Buffer(nil, 1<<20)
	go func() {
		defer close(lines)
		for scanner.Scan() {
			lines <- scanner.Text()
		}
	}()
	return lines, scanner.Err
}

// reset starts a conversation.
func (c *conversation) reset() {
	c.said = make([][]data.Message, len(c.names))
	for i := range c.said {
		if c.flags.system != "" {
			c.said[i] = []data.Message{{Role: "system", Content: c.flags.system}}
		}
	}
}

// answer lets each model answer a message.
func (c *conversation) answer(ctx context.Context, line string) error {
	switch line {
	case "":
		return nil
	case "/new":
		c.reset()
		return nil
	}
	for i, name := range c.names {
		if len(c.names) > 1 {
			fmt.Fprintf(c.out, "%s: ", cmp.Or(name, "adapter"))
		}
		said := append(c.said[i], data.Message{Role: "user", Content: line})
		config := c.flags.GenerationConfig
		config.OnText = func(_ int, text string) { io.WriteString(c.out, text) }
		answers, err := c.models.Generate(ctx, []infer.Request{{Adapter: name, Messages: said}}, c.flags.chatOptions, config)
		var tooLong *infer.PromptError
		if errors.As(err, &tooLong) {
			fmt.Fprintf(c.out, "(this message %s; /new starts another conversation)\n", tooLong.Reason)
			continue
		}
		if err != nil {
			return err
		}
		fmt.Fprintln(c.out)
		c.said[i] = append(said, data.Message{Role: "assistant", Content: answers[0].Text})
	}
	return nil
}
