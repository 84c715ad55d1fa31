package job

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"carillon/internal/english"
	"carillon/job/rng"
)

// Dataset is one source of examples.
type Dataset struct {
	// Path is a file, a glob pattern with * and ?, a directory of files or of class folders, or the name of a dataset on the
	// Hugging Face Hub (USER/NAME or USER/NAME@REVISION).
	Path string `json:"path" yaml:"path"`
	// Type is the type of the records: completion, prompt_completion, alpaca, preference, chat_preference, prompt, chat_prompt,
	// instruction, sharegpt, messages, classification, multi_label, token_cls, retrieval, regression or seq2seq. Default:
	// [inferred](../guides/data.md#columns)
	// from the records and the base model.
	Type string `json:"type,omitempty" yaml:"type"`
	// Input are the input columns, for any type. For classification, two texts form a pair; other columns are combined by
	// Template. Default: inferred.
	Input []string `json:"input,omitempty" yaml:"input"`
	// Output is the column to predict or generate, for any type. For multi_label it can also be a comma-separated list of
	// 0/1 columns. Default: inferred.
	Output string `json:"output,omitempty" yaml:"output"`
	// Template formats a record as the model's input: {question} is replaced by the column question, and {{ and }} are
	// literal braces. It is saved with the result. The value none passes the input columns on unchanged: a second one is the
	// second text of a pair, or an instruction's input. Default: one line per column if there are several or if they form a plain
	// prompt, and otherwise none.
	Template Template `json:"template,omitempty" yaml:"template"`
	// Limit is the number of records to use: a random sample, which is the same for every seed. For the first records, use
	// Split. Default: 0, all.
	Limit int `json:"limit,omitempty" yaml:"limit"`
	// Weight is the [fraction of the training examples](../guides/data.md#mixing-datasets) that is drawn from this dataset,
	// up to 1. Datasets without a weight fill the remainder, and an epoch is one pass over them. Default: none, or 0.1 with
	// Replay.
	Weight float64 `json:"weight,omitempty" yaml:"weight"`
	// Replay marks a dataset that only serves to limit forgetting. It is never used for validation, and does not affect the
	// input format. Default: false.
	Replay bool `json:"replay,omitempty" yaml:"replay"`
	// DsType is the file format: json, jsonl, csv, tsv, xlsx, parquet or text. Default: inferred from the extension; a .txt
	// or unknown extension is text, unless the file looks like a table.
	DsType string `json:"ds_type,omitempty" yaml:"ds_type"`
	// Split is the split of a Hub dataset. Slices work for files too: `train[:500]`, `train[10%:20%]`. Default: train.
	Split string `json:"split,omitempty" yaml:"split"`
	// Name is the configuration of a Hub dataset that has several. Default: the dataset's default.
	Name string `json:"name,omitempty" yaml:"name"`
	// Columns are the column names of a table without a header line. Default:
	// those of the header, or else column1, column2 and so on.
	Columns []string `json:"columns,omitempty" yaml:"columns"`
	// Header says whether the first line of a table contains the column names. Default: false if you set Columns, otherwise
	// true unless the line looks like the records below it.
	Header *bool `json:"header,omitempty" yaml:"header"`
	// Delimiter is the column separator of a table, such as ";" or "\t". Default: detected.
	Delimiter string `json:"delimiter,omitempty" yaml:"delimiter"`
	// QuoteChar is the character around the cells of a table that contain the delimiter, or none if all quotes are text.
	// Default: detected among the double and the single quote.
	QuoteChar string `json:"quotechar,omitempty" yaml:"quotechar"`
	// LabelPosition is the position of the label in each line of a text file: start or end. Delimiter or a space separates it
	// from the text. The columns are called text and label. Default: detected.
	LabelPosition string `json:"label_position,omitempty" yaml:"label_position"`
	// Field is the key of the list of records, in a JSON file that is one object. Default: the only list of objects.
	Field string `json:"field,omitempty" yaml:"field"`
	// Encoding is the text encoding of the file, such as latin-1, windows-1251, gbk or shift_jis. Default: detected among UTF-8,
	// UTF-16 and Windows-1252.
	Encoding string `json:"encoding,omitempty" yaml:"encoding"`
	// Sheet is the name of the sheet of an Excel file. Default: the first.
	Sheet string `json:"sheet,omitempty" yaml:"sheet"`
	// FieldNegative is the field with a document that does not answer the query, or a list of them, for type retrieval. A name
	// that ends in _1 stands for _2, _3 and so on, too. Default: negative, neg or negative_1.
	FieldNegative string `json:"field_negative,omitempty" yaml:"field_negative"`
	// FieldSystem is the field with the system message. Default: system.
	FieldSystem string `json:"field_system,omitempty" yaml:"field_system"`
	// FieldMessages is the field with the list of messages. Default: messages or
	// conversations.
	FieldMessages string `json:"field_messages,omitempty" yaml:"field_messages"`
	// FieldRole is the field of a message with the speaker's role. Default: role or from.
	FieldRole string `json:"message_field_role,omitempty" yaml:"message_field_role"`
	// FieldContent is the field of a message with its text. Default: content or value.
	FieldContent string `json:"message_field_content,omitempty" yaml:"message_field_content"`
	// FieldTraining is the boolean field of a message that includes it in the loss, regardless of its role. Without it, a
	// field named weight, loss, train, training or learn can exclude an answer. Default: none.
	FieldTraining string `json:"message_field_training,omitempty" yaml:"message_field_training"`
	// FieldTrainingDetail is the field of a message that lists the spans to include in the loss, in Axolotl's format.
	// Default: train_detail or training_detail.
	FieldTrainingDetail string `json:"message_field_training_detail,omitempty" yaml:"message_field_training_detail"`
	// RolesToTrain are the roles whose messages contribute to the loss. Default: assistant.
	RolesToTrain []string `json:"roles_to_train,omitempty" yaml:"roles_to_train"`
	// FieldChosen is the field with the better answer of a preference. Default: chosen.
	FieldChosen string `json:"field_chosen,omitempty" yaml:"field_chosen"`
	// FieldRejected is the field with the worse answer. Default: rejected.
	FieldRejected string `json:"field_rejected,omitempty" yaml:"field_rejected"`
}

// NoQuotes is the quotechar of a table whose quotes are all text.
const NoQuotes = "none"

// The values of label_position.
const (
	LabelAtStart = "start"
	LabelAtEnd   = "end"
)

// splitSyntax is the name of a split and a slice of it, as Hugging Face's datasets writes them: train[:10%].
var splitSyntax = regexp.MustCompile(`^([\w.-]*)(?:\[(-?\d{1,15}%?)?:(-?\d{1,15}%?)?\])?$`)

// splitParts returns the name of the split and the two ends of its slice. Each may be "".
func (d Dataset) splitParts() (name, from, to string) {
	if m := splitSyntax.FindStringSubmatch(d.Split); m != nil {
		return m[1], m[2], m[3]
	}
	return d.Split, "", ""
}

// SplitName returns the name of the split, without its slice.
func (d Dataset) SplitName() string {
	name, _, _ := d.splitParts()
	return cmp.Or(name, "train")
}

// Select returns the indices of the records that the split's slice and the limit keep of n, in ascending order. The limit
// draws a sample of the slice, because files are often sorted. The sample does not depend on the job's seed, so all jobs
// and evaluations get the same records, and a larger limit only adds to them.
func (d Dataset) Select(n int) (indices []int) {
	_, first, last := d.splitParts()
	to := sliceIndex(last, n, n)
	for i := sliceIndex(first, 0, n); i < to; i++ {
		indices = append(indices, i)
	}
	if d.Limit == 0 || d.Limit >= len(indices) {
		return indices
	}
	key := rng.NewKey(0, rng.ForLimit) // a bijection, so there are no ties
	slices.SortFunc(indices, func(a, b int) int { return cmp.Compare(key.Uint32(uint64(a)), key.Uint32(uint64(b))) })
	return slices.Sorted(slices.Values(indices[:d.Limit]))
}

// sliceIndex returns an end of a slice of n records. A negative one counts from the end, and a percentage is rounded to
// the nearest record.
func sliceIndex(text string, unset, n int) int {
	number, isPercent := strings.CutSuffix(text, "%")
	i, err := strconv.Atoi(number)
	if err != nil {
		return unset
	}
	if isPercent {
		i = int(math.RoundToEven(float64(i) * float64(n) / 100))
	}
	if strings.HasPrefix(text, "-") {
		i += n
	}
	return min(n, max(0, i))
}

// check returns the first mistake in the keys of a dataset. Its key is relative to the dataset.
func (d Dataset) check() *keyError {
	switch {
	case d.Path == "":
		return &keyError{"", "path missing; expected a file, a folder or the name of a dataset"}
	case d.DsType != "" && len(FileTypes) > 0 && !slices.Contains(FileTypes, d.DsType):
		return &keyError{".ds_type", fmt.Sprintf("%q is unknown; expected %s", d.DsType, english.Or(FileTypes))}
	case !splitSyntax.MatchString(d.Split):
		return &keyError{
			".split", fmt.Sprintf("%q; expected one name, with or without a slice, such as train, train[:500] or train[10%%:20%%]",
				d.Split),
		}
	case d.QuoteChar != NoQuotes && (utf8.RuneCountInString(d.QuoteChar) > 1 || d.QuoteChar != strings.TrimSpace(d.QuoteChar)):
		return &keyError{".quotechar", fmt.Sprintf("%q; expected one character, or %s", d.QuoteChar, NoQuotes)}
	case !slices.Contains([]string{"", LabelAtStart, LabelAtEnd}, d.LabelPosition):
		return &keyError{".label_position", fmt.Sprintf("%q; expected %s or %s", d.LabelPosition, LabelAtStart, LabelAtEnd)}
	case d.Limit < 0:
		return &keyError{".limit", fmt.Sprintf("%d; expected a number of records", d.Limit)}
	case !(d.Weight >= 0 && d.Weight <= 1):
		return &keyError{".weight", fmt.Sprintf("%v; expected a fraction of the training examples, up to 1, such as 0.1", d.Weight)}
	case d.Output != "" && slices.Contains(slices.Concat(d.Input, d.Template.Columns()), d.Output):
		return &keyError{".output", fmt.Sprintf("%q is an input, too; expected another column", d.Output)}
	}
	return d.checkTemplate()
}

func (d Dataset) checkTemplate() *keyError {
	if d.Template == "" || d.Template == NoTemplate {
		return nil
	}
	if err := d.Template.check(); err != nil {
		return &keyError{".template", err.Error()}
	}
	columns := d.Template.Columns()
	if d.Input != nil && !slices.Equal(slices.Sorted(slices.Values(columns)), slices.Sorted(slices.Values(d.Input))) {
		return &keyError{
			".template", fmt.Sprintf("it has the columns %q, and input has %q; expected the same, or no input", columns, d.Input),
		}
	}
	return nil
}

// withGuessed fills in what a job's first run has guessed about its datasets.
func withGuessed(datasets, saved []Dataset) []Dataset {
	datasets = slices.Clone(datasets)
	for i, s := range saved[:min(len(saved), len(datasets))] {
		d := &datasets[i]
		if d.IsBare() {
			*d = s.InFileOf(*d)
		}
		d.Type, d.Output, d.Template = cmp.Or(d.Type, s.Type), cmp.Or(d.Output, s.Output), cmp.Or(d.Template, s.Template)
		if d.Input == nil {
			d.Input = s.Input
		}
	}
	return datasets
}

// IsBare reports whether a dataset only says where its records are, and not what their fields mean.
func (d Dataset) IsBare() bool { return reflect.DeepEqual(d, Dataset{}.InFileOf(d)) }

// Lines returns a line of YAML for each key that is set.
func (d Dataset) Lines() (lines []string) {
	for f, value := range reflect.ValueOf(d).Fields() {
		if !value.IsZero() {
			lines = append(lines, f.Tag.Get("yaml")+": "+string(canonical(value.Interface())))
		}
	}
	return lines
}

// InputColumns returns the columns that the dataset's template or its input names, or nil if they are left to be inferred.
func (d Dataset) InputColumns() []string {
	if columns := d.Template.Columns(); columns != nil {
		return columns
	}
	return d.Input
}
