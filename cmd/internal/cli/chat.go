package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/peterh/liner"
	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/hub"
)

const chatCommands = "/new starts another conversation, and /bye or Ctrl-D ends the program."

// chatCommandPattern matches a slash command, such as /help, which is not sent to the model.
var chatCommandPattern = regexp.MustCompile(`^/[a-z?]+$`)

// chatFlags are the flags of `carillon chat`.
type chatFlags struct {
	modelFlags
	generation generationFlags
	withBase   bool
}

func chatCommand() *cobra.Command {
	var f chatFlags
	cmd := &cobra.Command{
		Use:   "chat MODEL...",
		Short: "Chats with a model",
		Example: `  carillon chat runs/chats
  carillon chat runs/chats --with-base
  carillon chat old=runs/chats new=runs/chats-2`,
		Long: `Each line is a message. The arrow keys edit it, and recall earlier ones. ` + chatCommands + `

With several models, each answers every message and remembers its own answers. Adapters share one
copy of their base model.` + aboutModels,
		Args: arguments(1, unlimited, "a model"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}

	cmd.Flags().BoolVar(&f.withBase, "with-base", false, "also show the base model's responses")
	f.generation.add(cmd)
	f.generation.DefaultLength = 256
	f.add(cmd)
	return cmd
}

func (f chatFlags) run(cmd *cobra.Command, args []string) error {
	if err := f.generation.parse(cmd); err != nil {
		return err
	}

	// `ollama run` takes a message after the model.
	if i := slices.IndexFunc(args, looksLikeMessage); i > 0 {
		return usage(cmd, "%q is not a model: type messages after the chat has started, or use carillon predict %s",
			args[i], quoteOperands(args[0], strings.Join(args[i:], " ")))
	}

	env, v := f.env(cmd)
	models, err := f.open(cmd, env, args...)
	v.end()
	if err != nil {
		return err
	}
	defer models[0].Close()

	for _, m := range models {
		if err := m.CheckGenerates(); err != nil {
			return err
		}
	}
	if f.withBase {
		base, err := models[0].Base(cmd.Context())
		if err != nil {
			return err
		}
		models = append(models, base)
	}

	c := conversation{options: f.generation.PredictOptions, models: models, out: dataOut(cmd), errOut: cmd.ErrOrStderr()}
	return c.run(cmd.Context(), cmd.InOrStdin())
}

// looksLikeMessage reports whether an argument is plain text, and not a path or a model's name.
func looksLikeMessage(arg string) bool {
	if _, err := os.Stat(arg); err == nil {
		return false
	}
	return !strings.ContainsAny(arg, "/=") && !hub.IsShortName(arg)
}

// conversation is a user's conversation with several models.
type conversation struct {
	options carillon.PredictOptions
	models  []*carillon.Model
	history [][]carillon.Message // the messages so far, for each model
	out     io.Writer
	errOut  io.Writer // destination of the models' reasoning
}

// run reads lines from the user and prints the models' responses, until the input ends or ctx is cancelled.
func (c *conversation) run(ctx context.Context, in io.Reader) error {
	readLine := plainLines(in)
	if isTerminal(in) && isTerminal(c.out) {
		editor := liner.NewLiner()
		defer editor.Close()
		readLine = editedLines(editor)
	}

	c.reset()
	for {
		line, err := awaitLine(ctx, readLine)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		line = strings.TrimSpace(line)
		switch {
		case line == "/bye":
			return nil
		case line == "/new":
			c.reset()
		case chatCommandPattern.MatchString(line):
			fmt.Fprintln(c.errOut, chatCommands)
		default:
			if err := c.answer(ctx, line); err != nil {
				return err
			}
		}
	}
}

// lineReader returns the next line, or io.EOF.
type lineReader func() (string, error)

func plainLines(in io.Reader) lineReader {
	const maxLineBytes = 1 << 20

	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, maxLineBytes)

	return func() (string, error) {
		if !scanner.Scan() {
			return "", cmp.Or(scanner.Err(), io.EOF)
		}
		return scanner.Text(), nil
	}
}

// editedLines reads from the terminal, with a history that is never saved.
func editedLines(editor *liner.State) lineReader {
	editor.SetCtrlCAborts(true)
	editor.SetMultiLineMode(true)

	return func() (string, error) {
		line, err := editor.Prompt("> ")
		if errors.Is(err, liner.ErrPromptAborted) {
			return "", carillon.ErrStopped
		}

		if line != "" {
			editor.AppendHistory(line)
		}
		return line, err
	}
}

// awaitLine returns the next line, or an error as soon as ctx is cancelled. It reads in a goroutine, because a read
// cannot be interrupted.
func awaitLine(ctx context.Context, readLine lineReader) (string, error) {
	var line string
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = readLine()
		done <- err
	}()

	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case err := <-done:
		return line, err
	}
}

// reset clears each model's history, except for the system message.
func (c *conversation) reset() {
	c.history = make([][]carillon.Message, len(c.models))
	for i := range c.history {
		if c.options.System != "" {
			c.history[i] = []carillon.Message{{Role: "system", Content: c.options.System}}
		}
	}
}

// answer sends the user's line to each model in turn, and prints the responses.
func (c *conversation) answer(ctx context.Context, line string) error {
	if line == "" {
		return nil
	}

	for i, m := range c.models {
		if len(c.models) > 1 {
			fmt.Fprintf(c.out, "%s: ", m.Name)
		}

		messages := append(c.history[i], carillon.Message{Role: "user", Content: line})
		if err := c.answerWith(ctx, i, messages); err != nil {
			return err
		}
	}
	return nil
}

// answerWith prints the response of model i. The messages and the response become that model's new history.
func (c *conversation) answerWith(ctx context.Context, i int, messages []carillon.Message) error {
	config := c.options.GenerationConfig
	streamTo(&config, c.out, c.errOut)

	answer, err := c.models[i].Chat(ctx, carillon.Conversation{Messages: messages}, config)
	if bad, ok := errors.AsType[*carillon.PromptError](err); ok {
		_, err = fmt.Fprintf(c.out, "(this message %s; /new starts another conversation)\n", bad.Reason)
		return err
	}
	if err != nil {
		return err
	}

	c.history[i] = append(messages, carillon.Message{Role: "assistant", Content: answer.Text})
	return endStream(c.out, answer.Cut)
}
