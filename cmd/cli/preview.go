package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"carillon/data"
	"carillon/data/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/model/infer"
)

// previewFlags are the flags of preview.
type previewFlags struct {
	set   []string
	n     int
	color string
	json  bool
}

func previewCommand() *cobra.Command {
	var f previewFlags
	cmd := &cobra.Command{
		Use:   "preview RECIPE [-n NUMBER]",
		Short: "Shows training examples as the model will see them, and a report on the data",
		Long: `Prints the first examples of a recipe as the model will see them: with special tokens and
the chat template, and truncated, packed and masked as the recipe says. Tokens that the
model is trained on (those with a loss) are green on a terminal, and between ⟦ and ⟧
elsewhere. ↵ marks a line break. The last example is a held-out one, if there are any. A
report on all the data follows.

Of the base model only config.json and the tokenizer are needed, not the weights.`,
		Example: `  carillon preview recipes/demo.yaml -n 3 --set sample_packing=true`,
		Args:    arguments(1, 1, "RECIPE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	cmd.Flags().IntVarP(&f.n, "number", "n", 5, "`number` of examples to show")
	cmd.Flags().StringVar(&f.color, "color", "auto", "`when` to use colours: auto, always or never")
	cmd.Flags().BoolVar(&f.json, "json", false, "print one JSON object")
	setFlag(cmd, &f.set)
	return cmd
}

func (f previewFlags) run(cmd *cobra.Command, recipe string) error {
	paint, err := f.paint(cmd)
	switch {
	case err != nil:
		return err
	case f.n < 1:
		return usage(cmd, "--number %d: want a number from 1", f.n)
	}
	spec, err := loadRecipe(cmd, recipe, f.set)
	if err != nil {
		return err
	}
	tok, limit, encoderDecoder, err := openBase(spec.BaseModel)
	if err != nil {
		return err
	}
	loaded, err := data.Load(cmd.Context(), spec, nil)
	if err != nil {
		return err
	}
	if spec, err = infer.ResolveTask(loaded, spec, encoderDecoder); err != nil {
		return fmt.Errorf("%s: %w", recipe, err)
	}
	if err := model.CheckTask(spec); err != nil {
		return err
	}
	_, width := model.Shape(spec.BaseModel)
	if spec, err = loaded.Choose(cmd.Context(), spec, data.Base{Tokenizer: tok, Context: limit, Width: width}, nil); err != nil {
		return fmt.Errorf("%s: %w", recipe, err)
	}
	rows, report, err := loaded.Preview(cmd.Context(), spec, tok, limit, f.n)
	if err != nil {
		return err
	}
	if f.json {
		return previewJSON(cmd.OutOrStdout(), spec, rows, report)
	}
	return previewText(cmd.OutOrStdout(), paint, spec, rows, report)
}

// paint chooses how tokens with a loss are marked.
func (f previewFlags) paint(cmd *cobra.Command) (palette, error) {
	out, isFile := cmd.OutOrStdout().(*os.File)
	terminal := isFile && term.IsTerminal(int(out.Fd())) && os.Getenv("NO_COLOR") == ""
	switch {
	case f.color == "always", f.color == "auto" && terminal:
		return coloured, nil
	case f.color == "never", f.color == "auto":
		return bracketed, nil
	}
	return palette{}, usage(cmd, "--color %s: want auto, always or never", f.color)
}

// openBase reads a base model's tokenizer and configuration. limit is the longest
// sequence that the model takes, or 0 if there is no limit.
func openBase(dir string) (tok *tokenizer.Tokenizer, limit int, encoderDecoder bool, err error) {
	if encoderDecoder, err = model.EncoderDecoder(dir); err != nil {
		return nil, 0, false, err
	}
	var c struct {
		Positions    int `json:"n_positions"`
		MaxPositions int `json:"max_position_embeddings"`
		Vocab        int `json:"vocab_size"`
	}
	path := filepath.Join(dir, "config.json")
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, 0, false, err
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, 0, false, model.ConfigError(path, err)
	}
	if tok, err = model.OpenTokenizer(dir); err != nil {
		return nil, 0, false, err
	}
	if c.Vocab > 0 && tok.VocabSize() > c.Vocab {
		return nil, 0, false, fmt.Errorf("%s: the tokenizer has %d tokens, and the model's vocab_size is %d", dir, tok.VocabSize(), c.Vocab)
	}
	if !encoderDecoder { // T5 has relative positions, and takes longer texts than its n_positions
		limit = cmp.Or(c.MaxPositions, c.Positions)
	}
	return tok, limit, encoderDecoder, nil
}

// previewText prints the rows and the report for people.
func previewText(w io.Writer, paint palette, spec job.Spec, rows []data.PreviewRow, report data.Report) error {
	var b strings.Builder
	for i, row := range rows {
		fmt.Fprintf(&b, "%s\n%s\n", paint.head(fmt.Sprintf("%d. %s", i+1, rowHead(spec, row))), paint.row(spec, row))
	}
	_, err := fmt.Fprintf(w, "%s%s\n", b.String(), report)
	return err
}

// rowHead returns a row's heading: its source, its length and its label.
func rowHead(spec job.Spec, row data.PreviewRow) string {
	from := row.From[0]
	if n := len(row.From); n > 1 {
		from = fmt.Sprintf("pack of %d examples", n)
	}
	if row.HeldOut {
		from += " (held out)"
	}
	return fmt.Sprintf("%s: %d tokens", from, len(row.Tokens)) + rowFacts(spec, row)
}

// rowFacts describes a row's label, target, or tokens with a loss.
func rowFacts(spec job.Spec, row data.PreviewRow) string {
	switch spec.TaskType {
	case job.SeqCls:
		return fmt.Sprintf(", class %d, %q", row.Labels[0], row.Label)
	case job.Regression:
		return fmt.Sprintf(", value %g", float32(row.Value))
	case job.Seq2SeqLM:
		return fmt.Sprintf(", target of %d tokens", len(row.Labels))
	}
	return fmt.Sprintf(", %d with loss", row.TrainedTokens())
}

// previewJSON prints the rows and the report for programs.
func previewJSON(w io.Writer, spec job.Spec, rows []data.PreviewRow, report data.Report) error {
	examples := make([]map[string]any, len(rows))
	for i, row := range rows {
		x := map[string]any{"from": row.From, "held_out": row.HeldOut, "tokens": row.Tokens, "parts": row.Segments}
		switch spec.TaskType {
		case job.SeqCls:
			x["class"], x["label"] = row.Labels[0], row.Label
		case job.Regression:
			x["value"] = row.Value
		case job.Seq2SeqLM, job.MaskedLM:
			x["target"], x["labels"] = row.Target, row.Labels
		default:
			x["labels"] = row.Labels
		}
		examples[i] = x
	}
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(map[string]any{
		"task_type": spec.TaskType, "labels": spec.Labels, "class_weights": spec.ClassWeights, "examples": examples, "warnings": append([]string{}, report.Warnings()...),
		"training_examples": report.Examples, "held_out_examples": report.HeldOutExamples, "training_rows": report.Train, "held_out_rows": report.HeldOut,
		"tokens": report.Tokens, "learnt_tokens": report.TrainedTokens, "dropped": report.Dropped, "truncated": report.Truncated,
		"duplicates": report.Duplicates, "overlap": report.Overlap, "fill": report.Fill(),
	})
}
