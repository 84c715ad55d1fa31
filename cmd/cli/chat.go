package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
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
		Short: "Chats with a model",
		Long: `Chats with a model, one message per line. /new starts another conversation, and
Ctrl-D ends the program. The model is loaded and compiled only once.

With several adapters (--adapter NAME=DIR), or with --with-base, each model answers every message
and remembers its own answers, so that you can compare them.`,
		Example: `  carillon chat --adapter out/chats/adapter --with-base`,
		Args:    arguments(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&f.withBase, "with-base", false, "also show the base model's responses")
	cmd.Flags().StringVar(&f.system, "system", "",
		"the `text` of a system message (default: the one shared by all training conversations)")
	cmd.Flags().StringVar(&f.ChatTemplate, "chat-template", "", "a `template` instead of the base model's, as in a recipe's chat_template")
	f.addSamplingFlags(cmd)
	f.DefaultLength = 256
	return cmd
}

func (f chatFlags) run(cmd *cobra.Command) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	models, err := f.openGenerators(cmd)
	if err != nil {
		return err
	}
	defer models[0].Close()
	if f.withBase {
		base, err := models[0].Base(cmd.Context())
		if err != nil {
			return err
		}
		models = append(models, base)
	}
	c := conversation{flags: f, models: models, out: cmd.OutOrStdout(), errOut: cmd.ErrOrStderr()}
	return c.run(cmd.Context(), cmd.InOrStdin())
}

// conversation is a user's conversation with several models.
type conversation struct {
	flags  chatFlags
	models []*carillon.Model
	said   [][]carillon.Message // by model: the conversation so far
	out    io.Writer
	errOut io.Writer // gets the reasoning
}

// run answers each line, until the input or ctx ends.
func (c *conversation) run(ctx context.Context, in io.Reader) error {
	prompt := isTerminal(in)
	lines, readErr := readLines(in)
	c.reset()
	for {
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

// readLines reads lines in the background, because a read cannot be interrupted. The returned function reports
// the error once the channel is closed.
func readLines(in io.Reader) (<-chan string, func() error) {
	lines := make(chan string)
	scanner := bufio.NewScanner(in)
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
	c.said = make([][]carillon.Message, len(c.models))
	for i := range c.said {
		if c.flags.system != "" {
			c.said[i] = []carillon.Message{{Role: "system", Content: c.flags.system}}
		}
	}
}

// answer lets each model answer a message.
func (c *conversation) answer(ctx context.Context, line string) (err error) {
	if line == "/new" {
		c.reset()
		return nil
	}
	for i := 0; i < len(c.models) && line != "" && err == nil; i++ {
		if len(c.models) > 1 {
			fmt.Fprintf(c.out, "%s: ", c.models[i].Name)
		}
		err = c.answerWith(ctx, i, append(c.said[i], carillon.Message{Role: "user", Content: line}))
	}
	return err
}

// answerWith lets model i answer a conversation.
func (c *conversation) answerWith(ctx context.Context, i int, said []carillon.Message) error {
	config := c.flags.GenerationConfig
	streamTo(&config, c.out, c.errOut)
	answers, err := carillon.Generate(ctx, []carillon.Request{{Model: c.models[i], Messages: said}}, config)
	if bad, ok := errors.AsType[*carillon.PromptError](err); ok {
		_, err = fmt.Fprintf(c.out, "(this message %s; /new starts another conversation)\n", bad.Reason)
		return err
	}
	if err != nil {
		return err
	}
	c.said[i] = append(said, carillon.Message{Role: "assistant", Content: answers[0].Text})
	_, err = fmt.Fprintln(c.out, carillon.Prediction{AnswerTruncated: answers[0].Cut}.MarkedAnswer())
	return err
}
