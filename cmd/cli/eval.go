package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"carillon/job"
	"carillon/model/infer"
	"carillon/predict"
)

// evalFlags are the flags of eval.
type evalFlags struct {
	base, backend string
	by            string // a field of the data
	predictions   string // a file
	adapters, set []string
	json          bool
	answers       int  // number of held-out examples to answer
	samples       bool // the answers are only to look at: short ones, or none if the data has no prompts
	maxNewTokens  int
	shard         string // file with the tokenized data; "": the recipe's data is read
}

func evalCommand() *cobra.Command {
	var f evalFlags
	cmd := &cobra.Command{
		Use:   "eval RECIPE | RUN | DATA [--base MODEL] [--adapter ADAPTER]",
		Short: "Evaluates a model on held-out examples",
		Long: `Evaluates a model on a recipe's held-out (validation) examples, at most eval_examples of
them. Instead of a recipe it takes a run's output directory, and evaluates its result, or a
file of data with an --adapter, and evaluates that on all of the file. The loss is exactly the one that training reports. What is printed depends on the task:

  causal_lm              loss in nats per token, perplexity, bits per byte of text
  masked_lm, seq2seq_lm  loss in nats per token, perplexity
  seq_cls                loss in nats per example, accuracy; precision, recall and F1 of each class,
                         and as what its examples were predicted
  regression             mean squared error, mean absolute error, R2, correlations

With --by country there is also a line for each value of the field country of the data.

With --answers 50 a language model also answers 50 of the examples. Its answers are compared with
those of the data: exact match and F1 of words (as for SQuAD), ROUGE and BLEU. Some are printed.

For masked_lm the same tokens are masked in every evaluation. The model is the recipe's
base_model, or --base, with the --adapter if one is given. For several adapters of one base
model pass --adapter NAME=DIR for each: the base model is loaded only once, and each adapter
gets a line.`,
		Example: `  carillon eval runs/mails
  carillon eval labelled.csv --adapter runs/mails/adapter
  carillon eval recipe.yaml --adapter out/adapter
  carillon eval recipe.yaml --adapter lora=out/lora/adapter --adapter prefix=out/prefix/adapter`,
		Args: arguments(1, 1, "RECIPE, RUN or DATA"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	cmd.Flags().StringVar(&f.base, "base", "", "the `model` to use instead of the recipe's base_model")
	adapterFlag(cmd, &f.adapters, ", or of a classifier of method feature")
	cmd.Flags().BoolVar(&f.json, "json", false, "print one JSON object per adapter")
	cmd.Flags().StringVar(&f.by, "by", "", "`field` of the data, for each value of which results are printed, too")
	cmd.Flags().StringVar(&f.predictions, "predictions", "", "`file`, .csv or .jsonl, for the held-out records with what the model predicts")
	cmd.Flags().IntVar(&f.answers, "answers", 0, "`number` of held-out examples that a language model answers")
	cmd.Flags().IntVar(&f.maxNewTokens, "max-new-tokens", 0, "with --answers: length of an answer, in `tokens` (default: that of the longest answer in the data)")
	setFlag(cmd, &f.set)
	backendFlag(cmd, &f.backend)
	return cmd
}

func (f evalFlags) run(cmd *cobra.Command, arg string) error {
	adapters, err := parseAdapters(cmd, f.adapters)
	if err != nil {
		return err
	}
	if err := f.checkPredictions(cmd, adapters); err != nil {
		return err
	}
	spec, adapters, err := f.spec(arg, adapters)
	if err != nil {
		return err
	}
	if f.base != "" {
		// Evaluate the named model as it is, even if the recipe would train it from random
		// weights or from an adapter.
		start := ""
		if spec.InitFrom != "" && len(adapters) > 0 {
			start = adapters[0].Dir // the labels of init_from are this adapter's, too
		}
		spec.BaseModel, spec.ReinitWeights, spec.InitFrom, spec.InitSHA256 = f.base, false, start, ""
	}
	if err := locate(cmd, &spec.BaseModel, &spec.InitFrom); err != nil {
		return err
	}
	be, err := openBackend(cmd, f.backend, spec.CPUThreads)
	if err != nil {
		return err
	}
	defer be.Close()
	e, err := f.open(cmd.Context(), be, spec)
	if err != nil {
		return err
	}
	if f.base == "" && len(adapters) == 0 && isLabelled(e.spec.TaskType) {
		cmd.PrintErrln("this is the base model, as it is before the training; --adapter names a trained one")
	}
	if f.predictions != "" && !isLabelled(e.spec.TaskType) {
		e.answers = cmp.Or(e.answers, math.MaxInt)
	}
	rows, err := e.evaluate(cmd.Context(), adapters)
	if err != nil {
		return err
	}
	if err := f.print(cmd, rows); err != nil {
		return err
	}
	if f.predictions != "" {
		return e.writePredictions(cmd, rows[0])
	}
	if l := rows[0].loss; len(rows) == 1 && !f.json && l.Task == job.SeqCls && l.Correct < l.Examples {
		cmd.PrintErrln("add --predictions predicted.csv to see the wrong predictions; sometimes it is the label that is wrong")
	}
	return nil
}

// print prints a line for each row, after the adapter's name if it has one.
func (f evalFlags) print(cmd *cobra.Command, rows []evalRow) error {
	width := 0
	for _, r := range rows {
		width = max(width, len(r.label(rows)))
	}
	for _, r := range rows {
		name := r.label(rows)
		line, facts := describeLoss(r.loss)
		var err error
		if r.answers != nil {
			facts["answers"] = answerFacts(r.answers)
		}
		if f.by != "" {
			facts["by"] = partFacts(r.parts)
		}
		if f.json {
			if name != "" {
				facts["adapter"] = name
			}
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(facts)
		} else if name != "" {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%-*s  %s\n", width, name, line)
		} else {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), line)
		}
		if err != nil {
			return err
		}
		if len(rows) == 1 && !f.json {
			writeScores(cmd.OutOrStdout(), r.loss)
		}
		if !f.json {
			writeParts(cmd.OutOrStdout(), f.by, r.parts)
		}
		if r.answers != nil && !f.json {
			writeAnswers(cmd.OutOrStdout(), r.answers)
		}
	}
	return nil
}

// describeLoss returns a loss as a line for people and as JSON fields.
func describeLoss(l infer.Loss) (line string, facts map[string]any) {
	facts = map[string]any{"held_out_loss": l.Mean(), "examples": l.Examples}
	addScores(facts, l)
	switch l.Task {
	case job.SeqCls:
		facts["accuracy"], facts["right"] = l.Accuracy(), l.Correct
		return fmt.Sprintf("held-out loss %.4f nats per example, accuracy %.4f (%d of %d right)", l.Mean(), l.Accuracy(), l.Correct, l.Examples), facts
	case job.Regression:
		facts["mean_squared_error"] = l.Mean()
		return fmt.Sprintf("mean squared error %.6g (%d held-out examples)", l.Mean(), l.Examples), facts
	}
	facts["perplexity"], facts["tokens"] = l.Perplexity(), l.Tokens
	if l.Task != job.CausalLM { // the tokens with loss are no continuous text, so there are no bytes to count
		return fmt.Sprintf("held-out loss %.4f nats per token, perplexity %.2f (%d examples, %d tokens with loss)", l.Mean(), l.Perplexity(), l.Examples, l.Tokens), facts
	}
	facts["bits_per_byte"], facts["bytes"] = l.BitsPerByte(), l.Bytes
	return fmt.Sprintf("held-out loss %.4f nats per token, perplexity %.2f, %.4f bits per byte (%d examples, %d tokens, %d bytes)",
		l.Mean(), l.Perplexity(), l.BitsPerByte(), l.Examples, l.Tokens, l.Bytes), facts
}

// evalRow is the loss of an adapter, or of the base model if Dir is empty.
type evalRow struct {
	infer.Adapter
	loss    infer.Loss
	parts   []partLoss // with --by
	answers []predict.Answered
}

// label returns the start of a row's line: nothing for a single adapter without a name.
func (r evalRow) label(rows []evalRow) string {
	if len(rows) == 1 {
		return r.Name
	}
	return cmp.Or(r.Name, r.Dir)
}
