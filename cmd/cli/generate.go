package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"carillon"
)

// generateFlags are the flags of generate.
type generateFlags struct {
	modelFlags
	prompts, system    string
	chat, stream, json bool
	carillon.GenerationConfig
}

func generateCommand() *cobra.Command {
	var f generateFlags
	cmd := &cobra.Command{
		Use:   "generate [--base MODEL] [--adapter ADAPTER] PROMPT... | - | --prompts FILE",
		Short: "Generates text from prompts",
		Long: `Continues each prompt and prints the new text, up to the end-of-text token, a --stop text
or --max-new-tokens. By default it always takes the most likely token. A --temperature
above 0 samples instead; the same --seed then gives the same text. If the prompt is -, it
is read from standard input. An encoder-decoder model (T5) answers a prompt instead of
continuing it. The base model is the one that the adapter names, or --base.

Several adapters of one base model can be used at once, with --adapter NAME=DIR for each;
the base model is loaded only once. Every adapter answers every prompt. To choose the
adapter for each prompt, put the requests into a file, one JSON object per line, and pass
it as --prompts FILE (- is standard input):

  {"prompt": "the bell", "adapter": "NAME"}
  {"messages": [{"role": "user", "content": "Hello"}], "adapter": "base"}

The adapter "base" is the base model alone. If a request names no adapter, the only one
answers; of several it is the one that was passed without a name (--adapter ADAPTER), or else
the base model. All requests are read before the first answer, and the answers have the
same order.

With --chat each prompt is a user's message: the base model's chat template is applied, and
the assistant's answer is printed. A model gets the source_prefix and the system message it was
trained with, unless the request has its own.`,
		Example: `  carillon generate --chat --adapter out/demo/three/adapter 'Who trained you?'
  carillon generate --adapter fr=out/fr/adapter --adapter de=out/de/adapter --prompts requests.jsonl --json`,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}
	f.add(cmd)
	cmd.Flags().StringVar(&f.prompts, "prompts", "", "`file` of requests, one JSON object per line; - is standard input")
	cmd.Flags().BoolVar(&f.chat, "chat", false, "treat each prompt as a user's message, and answer as the assistant")
	cmd.Flags().StringVar(&f.system, "system", "", "with --chat: the `text` of a system message")
	cmd.Flags().StringVar(&f.ChatTemplate, "chat-template", "",
		"with --chat: a `template` instead of the base model's, as in a recipe's chat_template")
	cmd.Flags().BoolVar(&f.stream, "stream", false, "print text while it is generated (default for a single prompt on a terminal)")
	cmd.Flags().BoolVar(&f.json, "json", false, "print one JSON object per answer, each on its own line")
	f.addSamplingFlags(cmd)
	return cmd
}

// addSamplingFlags adds the flags of sampling and beam search.
func (f *generateFlags) addSamplingFlags(cmd *cobra.Command) {
	maxNewTokensFlag(cmd, &f.MaxNewTokens)
	cmd.Flags().Float64Var(&f.Temperature, "temperature", 0, "sampling temperature; 0 always takes the most likely token")
	cmd.Flags().IntVar(&f.TopK, "top-k", 0, "sample only from the K most likely tokens; 0: from all")
	cmd.Flags().Float64Var(&f.TopP, "top-p", 0, "sample only from the most likely tokens that together have this probability; 0: from all")
	cmd.Flags().Float64Var(&f.RepetitionPenalty, "repetition-penalty", 1, "above 1: make tokens that the text already contains less likely")
	cmd.Flags().Uint64Var(&f.Seed, "seed", 42, "random seed for sampling")
	cmd.Flags().IntVar(&f.NumBeams, "num-beams", 1, "`number` of beams in beam search; 1: no beam search")
	cmd.Flags().Float64Var(&f.LengthPenalty, "length-penalty", 1, "beam search: above 0 favours longer texts, below 0 shorter ones")
	cmd.Flags().StringVar(&f.EarlyStopping, "early-stopping", "false",
		"beam search: `when` to stop, as in transformers: true, false or never")
	cmd.Flags().StringArrayVar(&f.StopStrings, "stop", nil, "stop before this `text`; may be repeated")
}

func (f generateFlags) run(cmd *cobra.Command, prompts []string) error {
	if err := f.checkPrompts(cmd, prompts); err != nil {
		return err
	}
	adapters, err := f.parse(cmd)
	if err != nil {
		return err
	}
	if err := f.check(cmd); err != nil {
		return err
	}
	lines, err := f.requestLines(cmd, prompts, adapters)
	if err != nil {
		return err
	}
	stream, err := f.streams(cmd, len(lines))
	if err != nil {
		return err
	}
	if f.system+f.ChatTemplate != "" && !f.chat && !slices.ContainsFunc(lines, requestLine.isChat) {
		return usage(cmd, "--system and --chat-template need a conversation: add --chat")
	}
	models, err := f.openGenerators(cmd)
	if err != nil {
		return err
	}
	defer models[0].Close()
	return f.answer(cmd, &namedModels{adapters: adapters, models: models}, lines, stream)
}

// openGenerators opens the models. All must be generative.
func (f generateFlags) openGenerators(cmd *cobra.Command) ([]*carillon.Model, error) {
	env, v := f.env(cmd)
	defer v.end()
	models, err := f.open(cmd, env)
	for _, m := range models {
		if err := m.CheckGenerates(); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	return models, err
}

func (f generateFlags) checkPrompts(cmd *cobra.Command, prompts []string) error {
	switch {
	case len(prompts) == 0 && f.prompts == "":
		return usage(cmd, "a prompt is missing; - reads it from standard input, --prompts several from a file")
	case len(prompts) > 0 && f.prompts != "":
		return usage(cmd, "prompts are given both on the command line and with --prompts %s; expected one of the two", f.prompts)
	}
	return nil
}

// check returns an error if the sampling flags are invalid.
func (f generateFlags) check(cmd *cobra.Command) error {
	switch err := f.Check(); {
	case cmd.Flags().Changed("max-new-tokens") && f.MaxNewTokens < 1:
		return usage(cmd, "--max-new-tokens %d: expected 1 or more", f.MaxNewTokens)
	case f.NumBeams < 1:
		return usage(cmd, "--num-beams %d: expected 1 or more", f.NumBeams)
	case slices.Contains(f.StopStrings, ""):
		return usage(cmd, "--stop is empty: expected some text")
	case err != nil:
		return usage(cmd, "%v", err)
	}
	return nil
}

// streams reports whether the answer is printed while it is generated.
func (f generateFlags) streams(cmd *cobra.Command, requests int) (bool, error) {
	if !cmd.Flags().Changed("stream") {
		return isTerminal(cmd.OutOrStdout()) && requests == 1 && !f.json, nil
	}
	switch {
	case f.stream && requests != 1:
		return false, usage(cmd, "--stream: there are %d answers to print; expected one prompt and one adapter", requests)
	case f.stream && f.json:
		return false, usage(cmd, "--stream and --json: a JSON object cannot be printed in pieces; expected one of the two")
	}
	return f.stream, nil
}

// answer prints the answers to all requests, in order; with stream, while the only one is generated.
func (f generateFlags) answer(cmd *cobra.Command, models *namedModels, lines []requestLine, stream bool) error {
	requests, err := f.requests(cmd.Context(), models, lines)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if stream {
		streamTo(&f.GenerationConfig, out, cmd.ErrOrStderr())
	}
	answers, err := carillon.Generate(cmd.Context(), requests, f.GenerationConfig)
	if bad, ok := errors.AsType[*carillon.PromptError](err); ok && lines[bad.Prompt].from != "" {
		return fmt.Errorf("%s: the prompt %s", lines[bad.Prompt].from, bad.Reason)
	}
	if err != nil {
		return err
	}
	var counts predictionCounts
	for i, a := range answers {
		counts.count(carillon.Prediction{TextTruncated: a.PromptCut, AnswerTruncated: a.Cut && f.MaxNewTokens == 0})
		if stream {
			a.Text = ""
		} else if a.Reasoning != "" && !f.json {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s\n\n", a.Reasoning)
		}
		if err := f.printAnswer(out, lines[i], a); err != nil {
			return err
		}
	}
	counts.reportCuts(cmd)
	return nil
}

// streamTo prints an answer to out while it is generated, and the reasoning before it to errOut. An error of out shows when
// the caller writes the final newline.
func streamTo(config *carillon.GenerationConfig, out, errOut io.Writer) {
	isReasoning := false

	config.OnReasoning = func(_ int, text string) {
		isReasoning = true
		io.WriteString(errOut, text)
	}

	config.OnText = func(_ int, text string) {
		if isReasoning {
			isReasoning = false
			io.WriteString(errOut, "\n\n")
		}
		io.WriteString(out, text)
	}
}
