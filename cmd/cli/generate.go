package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"carillon/feature"
	"carillon/job"
	"carillon/model/infer"
)

// generateFlags are the flags of generate.
type generateFlags struct {
	base, backend, prompts, system string
	adapters                       []string
	chat, stream, json             bool
	chatOptions                    infer.ChatOptions
	infer.GenerationConfig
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
the assistant's answer is printed. A model gets the source_prefix and the system message of its
training, unless the request has its own.`,
		Example: `  carillon generate --chat --adapter out/demo/three/adapter 'Who trained you?'
  carillon generate --adapter fr=out/fr/adapter --adapter de=out/de/adapter --prompts requests.jsonl --json`,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args) },
	}
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model`: a name on the Hugging Face Hub, a directory or a GGUF file")
	adapterFlag(cmd, &f.adapters, "")
	cmd.Flags().StringVar(&f.prompts, "prompts", "", "`file` of requests, one JSON object per line; - is standard input")
	cmd.Flags().BoolVar(&f.chat, "chat", false, "treat each prompt as a user's message, and answer as the assistant")
	cmd.Flags().StringVar(&f.system, "system", "", "with --chat: the `text` of a system message")
	cmd.Flags().StringVar(&f.chatOptions.Template, "chat-template", "", "with --chat: a `template` instead of the base model's, as in a recipe's chat_template")
	cmd.Flags().BoolVar(&f.stream, "stream", false, "print text while it is generated (default for a single prompt on a terminal)")
	cmd.Flags().BoolVar(&f.json, "json", false, "print one JSON object per answer, each on its own line")
	f.addSamplingFlags(cmd, 64)
	backendFlag(cmd, &f.backend)
	return cmd
}

// addSamplingFlags adds the flags of sampling and beam search. length is the default of --max-new-tokens.
func (f *generateFlags) addSamplingFlags(cmd *cobra.Command, length int) {
	cmd.Flags().IntVar(&f.MaxNewTokens, "max-new-tokens", length, "maximum number of `tokens` to generate")
	cmd.Flags().Float64Var(&f.Temperature, "temperature", 0, "sampling temperature; 0 always takes the most likely token")
	cmd.Flags().IntVar(&f.TopK, "top-k", 0, "sample only from the K most likely tokens; 0: from all")
	cmd.Flags().Float64Var(&f.TopP, "top-p", 0, "sample only from the most likely tokens that together have this probability; 0: from all")
	cmd.Flags().Float64Var(&f.RepetitionPenalty, "repetition-penalty", 1, "above 1: make tokens that the text already contains less likely")
	cmd.Flags().Uint64Var(&f.Seed, "seed", 42, "random seed for sampling")
	cmd.Flags().IntVar(&f.NumBeams, "num-beams", 1, "`number` of beams in beam search; 1: no beam search")
	cmd.Flags().Float64Var(&f.LengthPenalty, "length-penalty", 1, "beam search: above 0 favours longer texts, below 0 shorter ones")
	cmd.Flags().StringVar(&f.EarlyStopping, "early-stopping", "false", "beam search: `when` to stop, as in transformers: true, false or never")
	cmd.Flags().StringArrayVar(&f.StopStrings, "stop", nil, "stop before this `text`; may be repeated")
}

func (f generateFlags) run(cmd *cobra.Command, prompts []string) error {
	adapters, err := parseAdapters(cmd, f.adapters)
	if err != nil {
		return err
	}
	if err := f.check(cmd, prompts, adapters); err != nil {
		return err
	}
	requests, err := f.requests(cmd, prompts, adapters)
	if err != nil {
		return err
	}
	stream, err := f.streams(cmd, len(requests))
	if err != nil {
		return err
	}
	if f.system+f.chatOptions.Template != "" && !slices.ContainsFunc(requests, request.isChat) {
		return usage(cmd, "--system and --chat-template need a conversation: add --chat")
	}
	s, closeAll, err := f.open(cmd, adapters)
	if err != nil {
		return err
	}
	defer closeAll()
	if stream {
		return f.print(cmd, s, requests[0])
	}
	return f.answer(cmd, s, requests)
}

// open loads the base model and the adapters.
func (f generateFlags) open(cmd *cobra.Command, adapters []infer.Adapter) (s *infer.Adapters, closeAll func(), err error) {
	be, err := openBackend(cmd, f.backend, 0)
	if err != nil {
		return nil, nil, err
	}
	if s, err = infer.OpenAdapters(cmd.Context(), be, f.base, adapters, job.Spec{}); err != nil {
		be.Close()
		return nil, nil, err
	}
	return s, func() { s.Close(); be.Close() }, nil
}

// check returns an error if the command line is wrong.
func (f generateFlags) check(cmd *cobra.Command, prompts []string, adapters []infer.Adapter) error {
	switch {
	case len(prompts) == 0 && f.prompts == "":
		return usage(cmd, "a prompt is missing; - reads it from standard input, --prompts several from a file")
	case len(prompts) > 0 && f.prompts != "":
		return usage(cmd, "prompts are given both on the command line and with --prompts %s; want one of the two", f.prompts)
	case f.base == "" && len(adapters) == 0:
		return usage(cmd, "--base or --adapter is missing: which model?")
	case f.MaxNewTokens < 1:
		return usage(cmd, "--max-new-tokens %d: want 1 or more", f.MaxNewTokens)
	case f.NumBeams < 1:
		return usage(cmd, "--num-beams %d: want 1 or more", f.NumBeams)
	case slices.Contains(f.StopStrings, ""):
		return usage(cmd, "--stop is empty: want some text")
	}
	if err := f.Check(); err != nil {
		return usage(cmd, "%v", err)
	}
	return checkGenerates(adapters)
}

// checkGenerates returns an error if one of the adapters cannot generate text.
func checkGenerates(adapters []infer.Adapter) error {
	for _, a := range adapters {
		if feature.IsClassifier(a.Dir) {
			return fmt.Errorf("adapter %s: a classifier of method feature cannot generate text; use carillon predict", a.Dir)
		}
	}
	return nil
}

// streams reports whether the answer is printed while it is generated.
func (f generateFlags) streams(cmd *cobra.Command, requests int) (bool, error) {
	if !cmd.Flags().Changed("stream") {
		out, isFile := cmd.OutOrStdout().(*os.File)
		return isFile && term.IsTerminal(int(out.Fd())) && requests == 1 && !f.json, nil
	}
	switch {
	case f.stream && requests != 1:
		return false, usage(cmd, "--stream: there are %d answers to print; want one prompt and one adapter", requests)
	case f.stream && f.json:
		return false, usage(cmd, "--stream and --json: a JSON object cannot be printed in pieces; want one of the two")
	}
	return f.stream, nil
}

// print prints the answer to one request while it is generated.
func (f generateFlags) print(cmd *cobra.Command, s *infer.Adapters, r request) error {
	out, printed := cmd.OutOrStdout(), false
	f.OnText = func(_ int, text string) {
		io.WriteString(out, text) // an error shows when the newline is written
		printed = true
	}
	_, err := s.Generate(cmd.Context(), []infer.Request{r.Request}, f.chatOptions, f.GenerationConfig)
	if err != nil && !printed {
		return withLine(err, []request{r})
	}
	_, end := fmt.Fprintln(out)
	return errors.Join(withLine(err, []request{r}), end)
}

// answer prints the answers to all requests, in order.
func (f generateFlags) answer(cmd *cobra.Command, s *infer.Adapters, requests []request) error {
	all := make([]infer.Request, len(requests))
	for i, r := range requests {
		all[i] = r.Request
	}
	answers, err := s.Generate(cmd.Context(), all, f.chatOptions, f.GenerationConfig)
	if err != nil {
		return withLine(err, requests)
	}
	for i, a := range answers {
		if err := f.printAnswer(cmd.OutOrStdout(), requests[i], a); err != nil {
			return err
		}
	}
	return nil
}
