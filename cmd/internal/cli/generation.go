package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/shell"
	"carillon/job/tasks"
	"carillon/run"
)

// generationFlags control text generation, such as the sampling temperature and the maximum length.
type generationFlags struct {
	carillon.PredictOptions
	changes []string
}

func (f *generationFlags) add(cmd *cobra.Command) {
	f.LengthPenalty = 1 // the default of Hugging Face Transformers

	flags := cmd.Flags()
	flags.StringVar(&f.System, "system", "", "`text` of the system message (default: that of the training data)")
	maxNewTokensFlag(cmd, &f.MaxNewTokens)
	flags.Float64Var(&f.Temperature, "temperature", 0, "sampling temperature; 0 always takes the most likely token")
	flags.Uint64Var(&f.Seed, "seed", 42, "`number` that seeds the sampling")
	flags.StringArrayVar(&f.changes, "generation", nil, "`key=value` as in transformers; may be repeated: "+strings.Join(f.Keys(), ", "))
}

func maxNewTokensFlag(cmd *cobra.Command, n *int) {
	cmd.Flags().IntVar(n, "max-new-tokens", 0,
		"maximum length of an answer, in `tokens` (default: the longest answer in the training data, or else 64; in chat 256)")
}

// parse applies --generation, and checks the flags.
func (f *generationFlags) parse(cmd *cobra.Command) error {
	for _, change := range f.changes {
		key, value, _ := strings.Cut(change, "=")
		if flag := strings.ReplaceAll(key, "_", "-"); hasFlag(cmd, flag) {
			return usage(cmd, "--generation %s: use --%s %s", change, flag, shell.Quote(value))
		}

		if err := f.Set(change); err != nil {
			return usage(cmd, "--generation %v", err)
		}
	}

	f.NoChat = cmd.Flags().Changed("chat") && !f.Chat
	needsChat := f.System != "" || f.ChatTemplate != ""
	if f.NoChat && needsChat {
		return usage(cmd, "--system and chat_template need a conversation: omit --chat=false")
	}

	if cmd.Flags().Changed("max-new-tokens") && f.MaxNewTokens < 1 {
		return usage(cmd, "--max-new-tokens %d: expected 1 or more", f.MaxNewTokens)
	}
	if err := f.Check(); err != nil {
		return usage(cmd, "%v", err)
	}
	return nil
}

// warnOfGenerationFlags warns of flags that have no effect, because the task does not generate text.
func warnOfGenerationFlags(cmd *cobra.Command, env carillon.Env, task tasks.Task) {
	if task == "" || task.Generates() {
		return
	}

	for _, name := range []string{"answers", "chat", "max-new-tokens", "system", "temperature", "seed", "generation"} {
		flag := cmd.Flags().Lookup(name)
		if flag != nil && keyOf(flag) == "" && flag.Value.String() != flag.DefValue {
			env.Emit(run.Warning{Text: fmt.Sprintf("--%s is ignored: task_type %s does not generate text", name, task)})
		}
	}
}

// streamTo makes config print the answer to out and the reasoning to errOut while they are generated. Write errors
// are ignored here; endStream reports a broken output when it writes the final newline.
func streamTo(config *carillon.GenerationConfig, out, errOut io.Writer) {
	isReasoning := false

	config.OnReasoning = func(_ int, text string) {
		isReasoning = true
		_, _ = io.WriteString(errOut, text)
	}

	config.OnText = func(_ int, text string) {
		if isReasoning {
			isReasoning = false
			_, _ = io.WriteString(errOut, "\n\n")
		}
		_, _ = io.WriteString(out, text)
	}
}

// endStream prints the newline after a streamed response, preceded by "[cut]" if the response was truncated.
func endStream(out io.Writer, isTruncated bool) error {
	_, err := fmt.Fprintln(out, carillon.Prediction{AnswerTruncated: isTruncated}.MarkedAnswer())
	return err
}
