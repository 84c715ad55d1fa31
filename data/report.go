package data

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/data/guess"
	"carillon/internal/texttable"

	"github.com/dustin/go-humanize/english"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Report counts the examples that were read, used and dropped. Plain text is cut into rows of sequence_len tokens, and
// each such row counts as one example.
type Report struct {
	ReadReport

	Task            tasks.Task
	Method, Balance string // values of the recipe keys method and balance
	SequenceLen     int
	Truncates       bool    // excess_length_strategy is truncate
	TrainsOnAll     bool    // the user has explicitly set val_set_size: 0
	CanSetSide      bool    // the task supports truncation_side, but the recipe does not set it
	MaxTargetLength int     // max_target_length
	MLMProbability  float64 // mlm_probability

	Train, Validation  int // rows in the shard: examples, or packs of them
	Examples           int // training examples; more than Train if they are packed
	ValidationExamples int
	Tokens             int // tokens in the training examples
	ValidationTokens   int
	TrainedTokens      int // training tokens with loss; for masked_lm, all that may be masked
	P50, P95           int // percentiles of the training examples' lengths, in tokens
	Longest            int // length of the longest training example
	GroupRows          int // rows in the largest group, for a task with groups
	LongestTarget      int // length of the longest target
	LongestAnswer      int // length of the longest training or validation answer, in tokens; 0 for plain text

	Dropped        int // examples longer than sequence_len or max_target_length, and removed
	Truncated      int // examples truncated to sequence_len or max_target_length
	LongTargets    int // dropped or truncated examples in which only the target is too long
	BothTruncated  int // examples whose source and target are both truncated
	LongestLeftOut int // original length in tokens of the longest example that was dropped or truncated

	LongestLeftOutFrom string // file and line of that example

	Unusable         int    // examples without a token to train on, or refused by the chat template
	FirstUnusable    string // error of the first unusable example
	EmptyCompletions int    // training examples with an empty completion or answer
	FirstEmpty       string // file and line of the first of them
	SplitChats       int    // conversations that became several examples
	Mismatched       int    // conversations whose prompt is rendered differently in training and at inference
	FirstMismatch    string // location and difference of the first mismatch
	EmptyReasonings  int    // conversations that train the model to write an empty reasoning block
	Divided          int    // token_cls examples that were split into several rows to fit sequence_len
	LongestText      int    // tokens of the longest plain text, or chunk of one, before it is cut into rows
	WithoutLabels    int    // multi-label training examples with an empty label set

	Positives, Negatives int // numbers of relevant and irrelevant documents in the training examples

	// Parts lists each dataset's share of an epoch, or is nil if rows are sampled uniformly. Replayed rows are counted
	// here, and not in the row and token counts above.
	Parts     []Part
	Reweighed string // summary of the effect of balance_by

	Padding Padding // padding in the training batches; zero for a method that runs no steps

	Labels []LabelCount // in the order of class ids
	Values ValueRange   // range of the training targets, for tasks.Number
	Scale  job.Scale    // the normalization of the targets, for tasks.Number

	ContextLength int      // the most tokens that the base model takes; 0: unknown
	ModelWarnings []string // problems found while tokenizing, such as unknown tokens

	recordLengths recipe.LengthCounts // lengths before dropping or truncation, excluding plain text
	splits        bool                // a text that is too long becomes several examples
}

// ReadReport is the part of a Report that is known before tokenizing.
type ReadReport struct {
	Sources   []Source
	Spellings []Spelling

	Unlabeled      int  // examples with the label -1, dropped
	MaybeUnlabeled bool // the labels are -1, 0 and 1, so -1 may mean "no label"

	Swapped     Swapped
	Split       ValidationSplit
	NotInSubset int // training examples that train_share has excluded

	Duplicates        int // examples that repeat an earlier one of the same split
	DuplicatesDropped bool
	Overlap           int // training examples that leak a validation example
	OverlapDropped    bool
	TrainedValidation int // validation examples that the remaining training examples leak
}

// ValueRange summarizes numbers.
type ValueRange struct{ Min, Max, Sum float64 }

// LabelCount is the number of examples of a class. In token classification it counts words instead.
type LabelCount struct {
	Name              string
	Train, Validation int
}

// RareClass returns the class with the fewest training examples. ok is true if the task is single-label classification
// and the class is rare according to job.IsRare.
func (r Report) RareClass() (name string, ok bool) {
	few, many := r.extremes()
	return few.Name, r.Task == tasks.SeqCls && job.IsRare(few.Train, many.Train)
}

// Source is one dataset of the recipe.
type Source struct {
	job.Dataset                // the dataset with its type and field names filled in
	Reading      guess.Reading // the columns and their roles, whether configured or inferred
	NotSelected  int           // records excluded by the dataset's split or limit setting
	Examples     int           // all examples read
	Validation   int           // examples of test_datasets
	BadRows      int           // number of skipped bad records
	BadRowErrors []string      // the first few errors
	Incomplete   int           // number of records left out because of a missing value
	Classes      []string      // the file's class names by number, or the names of its binary label columns
	Notes        []string      // decisions made while reading the files
	Sampled      int           // number of records from which Reading was inferred, or 0 for all

	leftOut leftOutRecords
}

// Padding counts the tokens of some lanes, in the encoder and the decoder together.
type Padding struct {
	Text     int // the distinct tokens of their examples
	Computed int // the same with padding
}

// Fill returns the fraction of the computed tokens that are not padding, and whether it is known.
func (r Report) Fill() (fraction float64, known bool) {
	return float64(r.Padding.Text) / float64(max(1, r.Padding.Computed)), r.Padding.Computed > 0
}

// String formats the report: the datasets, the Notes, and a table of the counts. It does not include the Warnings.
func (r Report) String() string {
	padding := []reportLine{{name: "batches", text: r.rowsLine()}}
	return r.format(slices.Concat(r.lines(), padding, r.mixLines()))
}

// Summary returns the same text as String, without the line about packing and padding.
func (r Report) Summary() string {
	return r.format(slices.Concat(r.lines(), r.mixLines()))
}

func (r Report) format(lines []reportLine) string {
	var b strings.Builder
	for _, s := range r.Sources {
		fmt.Fprintln(&b, s)
	}
	for _, note := range r.Notes() {
		fmt.Fprintln(&b, note)
	}

	var rows strings.Builder
	for _, line := range lines {
		if line.text != "" {
			fmt.Fprintf(&rows, "%s\t%s\n", line.name, line.text)
		}
	}
	b.WriteString(texttable.Align(rows.String()))
	return strings.TrimSuffix(b.String(), "\n")
}

// reportLine is a row in the report's table. It is not printed if its text is empty.
type reportLine struct{ name, text string }

// lines returns the report's table, except for the lines about padding and about the mix of datasets.
func (r Report) lines() []reportLine {
	task := r.describeTask()
	sizes := []reportLine{
		{name: "training", text: r.trainingLine(task.trained)},
		{name: "validation", text: strings.TrimSuffix(r.validationLine()+"; "+r.Split.How, "; ")},
		{name: "fork", text: countedIfAny(r.Split.Moved, "example", "moved to the other side, to keep the parent's split")},
		{name: "later", text: countedIfAny(r.Split.Later, "example", "newer than the validation fold, and not used")},
		{name: "subset", text: countedIfAny(r.NotInSubset, "training example", "beyond train_share, and not used")},
	}

	changes := []reportLine{
		{name: "balance_by", text: r.Reweighed},
		{name: "too long", text: r.tooLongLine()},
		{name: "no label", text: countedIfAny(r.Unlabeled, "example", "with the label -1 dropped")},
		{name: "split", text: countedIfAny(r.SplitChats, "conversation",
			"became several examples, because the chat template changes an answer once others follow")},
		{name: "divided", text: countedIfAny(r.Divided, "text",
			fmt.Sprintf("longer than sequence_len %d became several examples", r.SequenceLen))},
		{name: "divided", text: r.cutTextsLine()},
		{name: "unusable", text: countedIfAny(r.Unusable, "example", "dropped; the first: "+r.FirstUnusable)},
		{name: "duplicates", text: countedIfAny(r.Duplicates, "example",
			"equal to an earlier one, "+keptOrDropped(r.DuplicatesDropped))},
		{name: "overlap", text: countedIfAny(r.Overlap, "training example",
			"also in the validation set, "+keptOrDropped(r.OverlapDropped))},
		{name: "swap", text: r.Swapped.line()},
	}
	return slices.Concat(sizes, task.lines, changes)
}

func (r Report) trainingLine(trained string) string {
	text := plural(r.Examples, "example") + andTokens(r.Tokens)
	if trained != "" {
		text += ", " + trained
	}
	return text + fmt.Sprintf("; lengths: median %d, 95 %% up to %d, longest %d", r.P50, r.P95, r.Longest)
}

func (r Report) validationLine() string {
	switch {
	case r.Validation == 0:
		return "none"
	case r.Validation != r.ValidationExamples:
		return fmt.Sprintf("%s of %s%s",
			plural(r.Validation, "pack"), plural(r.ValidationExamples, "example"), andTokens(r.ValidationTokens))
	}
	return plural(r.ValidationExamples, "example") + andTokens(r.ValidationTokens)
}

// whyEmpty explains why no training example is left, and what to do.
func (r Report) whyEmpty() string {
	reasons := []string{plural(r.ValidationExamples, "example") + " in the validation set"}
	add := func(n int, format string, args ...any) {
		if n > 0 {
			reasons = append(reasons, fmt.Sprintf("%d ", n)+fmt.Sprintf(format, args...))
		}
	}

	if r.OverlapDropped {
		add(r.Overlap, "removed by remove_overlap, because they are also in the validation set")
	}
	add(r.Dropped, "longer than %s (the longest has %d tokens, in %s): raise it%s",
		r.limits(), r.LongestLeftOut, r.LongestLeftOutFrom, r.whyNotTruncated())
	add(r.Unusable, "unusable, the first: %s", r.FirstUnusable)
	return strings.Join(reasons, ", ")
}

// limits names the length settings that some examples exceed, such as "sequence_len 512 or max_target_length 64".
func (r Report) limits() string {
	var keys []string
	if r.LongTargets < r.Dropped+r.Truncated {
		keys = append(keys, fmt.Sprintf("sequence_len %d", r.SequenceLen))
	}
	if r.LongTargets+r.BothTruncated > 0 {
		keys = append(keys, fmt.Sprintf("max_target_length %d", cmp.Or(r.MaxTargetLength, r.SequenceLen)))
	}
	return strings.Join(keys, " or ")
}

func (r Report) tooLongLine() string {
	if r.Dropped+r.Truncated == 0 {
		return ""
	}
	return fmt.Sprintf("%s dropped, %d truncated to %s; the longest had %d tokens, in %s",
		plural(r.Dropped, "example"), r.Truncated, r.limits(), r.LongestLeftOut, r.LongestLeftOutFrom)
}

func (r Report) cutTextsLine() string {
	if r.LongestText <= r.SequenceLen {
		return ""
	}
	return fmt.Sprintf("plain texts longer than sequence_len %d became several examples", r.SequenceLen)
}

func (r Report) rowsLine() string {
	var parts []string
	if r.Train != r.Examples {
		parts = append(parts, plural(r.Train, "pack")+" of "+plural(r.Examples, "example"))
	}
	if fill, known := r.Fill(); known {
		parts = append(parts, fmt.Sprintf("%.1f %% of the tokens are padding", 100*(1-fill)))
	}
	return strings.Join(parts, "; ")
}

// String returns a summary line, followed by the errors of the first bad records. It includes the table of columns if
// their roles were guessed or some are unused.
func (s Source) String() string {
	text := fmt.Sprintf("%s: %s of type %s", s.Path, plural(s.Examples, "example"), s.Type)
	if s.Reading.Guessed && !s.Reading.HadType {
		text += " (guessed)"
	}
	if s.Replay {
		text += ", only replayed"
	}
	if s.Validation > 0 {
		text += fmt.Sprintf(", %d for validation", s.Validation)
	}
	if s.BadRows > 0 {
		text += fmt.Sprintf(", %d bad, skipped", s.BadRows)
	}
	if s.NotSelected > 0 {
		text += fmt.Sprintf("; split or limit leaves out %s", plural(s.NotSelected, "record"))
	}

	columns := s.Reading.Columns
	outputIsGuessed := s.Reading.Guessed && s.Reading.Dataset.Output != ""
	hasUnused := slices.ContainsFunc(columns, func(c *guess.Column) bool { return c.Role == guess.NotUsed })
	if outputIsGuessed || hasUnused {
		text += "\n" + guess.Table(columns)
		if s.Sampled > 0 {
			text += fmt.Sprintf("\n  (the columns of a random sample of %d records)", s.Sampled)
		}
	}
	if s.Reading.Guessed && s.Template != "" {
		text += fmt.Sprintf("\n  template: %q", s.Template)
	}

	return strings.Join(append([]string{text}, s.BadRowErrors...), "\n  skipped ")
}

func plural(n int, what string) string { return english.Plural(n, what, what+"s") }

// setLengths sets P50, P95 and Longest from the lengths of the training examples. It sorts its argument in place.
func (r *Report) setLengths(lengths []int) {
	if len(lengths) == 0 {
		return
	}

	slices.Sort(lengths)
	percentile := func(p int) int { return lengths[(len(lengths)*p+99)/100-1] }
	r.P50 = percentile(50)
	r.P95 = percentile(95)
	r.Longest = percentile(100)
}

func andTokens(n int) string {
	if n == 0 {
		return ""
	}
	return ", " + plural(n, "token")
}

// countedIfAny returns a phrase such as "3 examples dropped", or "" if n is 0.
func countedIfAny(n int, what, more string) string {
	if n == 0 {
		return ""
	}
	return plural(n, what) + " " + more
}

func keptOrDropped(dropped bool) string {
	if dropped {
		return "dropped"
	}
	return "kept"
}

func percent(n, of int) string {
	return fmt.Sprintf("%.1f %%", 100*float64(n)/float64(cmp.Or(of, 1)))
}

// Removed returns the number of records and examples that are used for neither training nor validation, for whatever reason.
func (r Report) Removed() int {
	n := r.Dropped + r.Unusable + r.Unlabeled
	for _, s := range r.Sources {
		n += s.BadRows + s.Incomplete
	}
	for _, p := range r.Parts {
		n += p.Dropped + p.Overlap
	}

	if r.DuplicatesDropped {
		n += r.Duplicates
	}
	if r.OverlapDropped {
		n += r.Overlap
	}
	return n
}
