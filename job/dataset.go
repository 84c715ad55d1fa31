package job

import (
	"cmp"
	"math"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"carillon/job/rng"
)

// Dataset is one source of examples.
type Dataset struct {
	// Path is a file, a glob pattern with * and ?, a directory of files, of class directories or from `save_to_disk`, or the name
	// of a dataset on the Hugging Face Hub (USER/NAME or USER/NAME@REVISION). Files, patterns and directories of files can also be
	// [in S3](../guides/data.md#data-in-s3): s3://BUCKET/KEY.
	Path string `json:"path"`
	// Type is the type of the records: completion, prompt_completion, alpaca, preference, chat_preference, prompt,
	// chat_prompt, instruction, sharegpt, messages, classification, multi_label, token_cls, retrieval, regression,
	// seq2seq or [pretokenized](../guides/data.md#tokenized-data).
	Type string `json:"type,omitempty"`
	// Input are the input columns, for every Type. For classification, two text columns form a text pair. Other
	// combinations of columns are joined by Template.
	Input []string `json:"input,omitempty"`
	// Output is the column to predict or generate, for every Type. For multi_label it can also be a comma-separated
	// list of 0/1 columns.
	Output string `json:"output,omitempty"`
	// Template formats a record as the model's input: {question} is replaced by the column question, and {{ and }} are
	// literal braces. It is saved with the result. The value none leaves the input columns unformatted. A second input
	// column is then the second text of a pair, or an instruction's input.
	Template Template `json:"template,omitempty"`
	// Limit is the number of records to use: a random sample, which is the same for every seed. For the first records, use
	// Split.
	Limit int `json:"limit,omitempty"`
	// Weight is the [fraction of the training examples](../guides/data.md#mixing-datasets) that is drawn from this dataset,
	// up to 1. Datasets without a weight fill the remainder, and an epoch is one pass over them.
	Weight float64 `json:"weight,omitempty"`
	// Replay marks a dataset that only serves to limit forgetting. It is never used for validation, and does not affect the
	// input format.
	Replay bool `json:"replay,omitempty"`
	// DsType is the file format: json, jsonl, csv, tsv, xlsx, parquet, arrow or text.
	DsType string `json:"ds_type,omitempty"`
	// Split is the split of a Hub dataset, or of a DatasetDict from `save_to_disk`. Slices work for files too:
	// `train[:500]`, `train[10%:20%]`.
	Split string `json:"split,omitempty"`
	// Name is the configuration of a Hub dataset that has several.
	Name string `json:"name,omitempty"`
	// Columns are the column names of a table without a header line.
	Columns []string `json:"columns,omitempty"`
	// Header says whether the first line of a table contains the column names.
	Header *bool `json:"header,omitempty"`
	// Delimiter is the column separator of a table, such as ";" or "\t".
	Delimiter string `json:"delimiter,omitempty"`
	// QuoteChar is the character that quotes a table's cells. The value none treats quotes as ordinary text.
	QuoteChar string `json:"quotechar,omitempty"`
	// LabelPosition is the position of the label in each line of a text file: start or end. Delimiter or a space separates
	// it from the text. The columns are called text and label.
	LabelPosition string `json:"label_position,omitempty"`
	// Field is the key of the list of records, in a JSON file that is one object.
	Field string `json:"field,omitempty"`
	// Encoding is the text encoding of the file, such as latin-1, windows-1251, gbk or shift_jis.
	Encoding string `json:"encoding,omitempty"`
	// Sheet is the name of the sheet of an Excel file.
	Sheet string `json:"sheet,omitempty"`
	// RemoveColumns are columns to leave out of each record, such as a `weight` that is only data, and says nothing about the loss.
	RemoveColumns []string `json:"remove_columns,omitempty"`
	// MaxExpandedGB raises the [size that the files may expand to](datasets.md#limits), in GB. It is not part of the job identity.
	MaxExpandedGB float64 `json:"max_expanded_gb,omitempty"`
	// FieldNegative is the field with one or more negatives (documents that do not answer the query), for type
	// retrieval. A name such as negative_1 also selects negative_2, negative_3 and so on.
	FieldNegative string `json:"field_negative,omitempty"`
	// FieldSystem is the field with the system message.
	FieldSystem string `json:"field_system,omitempty"`
	// FieldMessages is the field with the list of messages.
	FieldMessages string `json:"field_messages,omitempty"`
	// FieldRole is the field of a message with the speaker's role.
	FieldRole string `json:"message_field_role,omitempty"`
	// FieldContent is the field of a message with its text.
	FieldContent string `json:"message_field_content,omitempty"`
	// FieldTraining is the boolean field that decides whether a message contributes to the loss, regardless of its role.
	// By default, the fields named weight, loss, train, training and learn [decide](../guides/chat.md#choose-what-is-trained).
	FieldTraining string `json:"message_field_training,omitempty"`
	// FieldTrainingDetail is the field of a message that lists the spans to include in the loss, in Axolotl's format.
	FieldTrainingDetail string `json:"message_field_training_detail,omitempty"`
	// Roles lists a dataset's own names for the roles system, user, assistant and tool, as in `{assistant: [agent, expert]}`.
	// They take precedence over the usual names.
	Roles map[string][]string `json:"roles,omitempty"`
	// RolesToTrain are the roles whose messages contribute to the loss.
	RolesToTrain []string `json:"roles_to_train,omitempty"`
	// FieldChosen is the field with the better answer of a preference.
	FieldChosen string `json:"field_chosen,omitempty"`
	// FieldRejected is the field with the worse answer.
	FieldRejected string `json:"field_rejected,omitempty"`
}

// FileTypes are the values of ds_type. Package records has a format for each.
var FileTypes = []string{"json", "jsonl", "csv", "tsv", "xlsx", "parquet", "arrow", "text"}

// NoQuotes is the value of quotechar that turns quoting off.
const NoQuotes = "none"

// The values of label_position.
const (
	LabelAtStart = "start"
	LabelAtEnd   = "end"
)

// splitSyntax matches a split's name with an optional slice, as in Hugging Face's datasets: train[:10%].
var splitSyntax = regexp.MustCompile(`^([\w.-]*)(?:\[(-?\d{1,15}%?)?:(-?\d{1,15}%?)?\])?$`)

// splitParts returns the name of the split and the two ends of its slice. Each may be "".
func (d Dataset) splitParts() (name, from, to string) {
	if m := splitSyntax.FindStringSubmatch(d.Split); m != nil {
		return m[1], m[2], m[3]
	}
	return d.Split, "", ""
}

// HasValidSplit reports whether Split is one name, with or without a slice.
func (d Dataset) HasValidSplit() bool { return splitSyntax.MatchString(d.Split) }

// SplitName returns the name of the split, without its slice.
func (d Dataset) SplitName() string {
	name, _, _ := d.splitParts()
	return cmp.Or(name, "train")
}

// Select applies the split's slice and the limit to n records, and returns the remaining indices in ascending
// order. The limit draws a random sample, because files are often sorted. The sample does not depend on the
// job's seed, so all jobs and evaluations get the same records, and a larger limit only adds to them.
func (d Dataset) Select(n int) (indices []int) {
	_, fromText, toText := d.splitParts()
	from := sliceIndex(fromText, 0, n)
	to := sliceIndex(toText, n, n)
	for i := from; i < to; i++ {
		indices = append(indices, i)
	}
	if d.Limit == 0 || d.Limit >= len(indices) {
		return indices
	}

	// Shuffle by sorting on a hash of each index. key.Uint32 gives different indices different hashes, so no two tie.
	key := rng.NewKey(0, rng.ForLimit)
	hashes := make([]uint32, to)
	for _, i := range indices {
		hashes[i] = key.Uint32(uint64(i))
	}

	slices.SortFunc(indices, func(a, b int) int { return cmp.Compare(hashes[a], hashes[b]) })
	return slices.Sorted(slices.Values(indices[:d.Limit]))
}

// sliceIndex converts a slice bound such as "500" or "-10%" to an index into n records. A negative bound counts
// from the end, and a percentage is rounded to the nearest record. An empty bound gives defaultIndex.
func sliceIndex(text string, defaultIndex, n int) int {
	number, isPercent := strings.CutSuffix(text, "%")
	i, err := strconv.Atoi(number)
	if err != nil {
		return defaultIndex
	}

	if isPercent {
		i = int(math.RoundToEven(float64(i) * float64(n) / 100))
	}
	if strings.HasPrefix(text, "-") {
		i += n
	}
	return min(n, max(0, i))
}

// WithInferred returns a copy of datasets in which unset settings, such as the type and the columns, are filled in.
// They come from saved, the same datasets as the job's first run recorded them. A resumed job thus reuses what that
// run inferred from the records.
func WithInferred(datasets, saved []Dataset) []Dataset {
	datasets = slices.Clone(datasets)
	for i, s := range saved[:min(len(saved), len(datasets))] {
		d := &datasets[i]
		if d.IsBare() {
			*d = s.InFileOf(*d)
		}

		d.Type = cmp.Or(d.Type, s.Type)
		d.Output = cmp.Or(d.Output, s.Output)
		d.Template = cmp.Or(d.Template, s.Template)
		if d.Input == nil {
			d.Input = s.Input
		}
	}
	return datasets
}

// InFileOf returns a dataset that reads o's file, but interprets the records as d does. The location, the file
// format and the weight come from o. The record type and the input and output columns stay those of d.
func (d Dataset) InFileOf(o Dataset) Dataset {
	d.Path = o.Path
	d.DsType = o.DsType
	d.Split = o.Split
	d.Name = o.Name
	d.Limit = o.Limit

	d.Weight = o.Weight
	d.Replay = o.Replay

	d.Columns = o.Columns
	d.Header = o.Header
	d.Delimiter = o.Delimiter
	d.Encoding = o.Encoding
	d.Sheet = o.Sheet
	d.QuoteChar = o.QuoteChar
	d.LabelPosition = o.LabelPosition
	d.Field = o.Field
	d.RemoveColumns = o.RemoveColumns
	d.MaxExpandedGB = o.MaxExpandedGB
	return d
}

// IsBare reports whether a dataset only says where its records are, and not what their fields mean.
func (d Dataset) IsBare() bool { return reflect.DeepEqual(d, Dataset{}.InFileOf(d)) }

// Lines returns one line of YAML, such as `path: "train.csv"`, for each field that is set.
func (d Dataset) Lines() (lines []string) {
	for f, value := range reflect.ValueOf(d).Fields() {
		if !value.IsZero() {
			key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			lines = append(lines, key+": "+string(Canonical(value.Interface())))
		}
	}
	return lines
}

// InputColumns returns the columns of Template, or else Input. It returns nil if they must be inferred.
func (d Dataset) InputColumns() []string {
	if columns := d.Template.Columns(); columns != nil {
		return columns
	}
	return d.Input
}

// SelectsRecords reports whether the dataset has a limit or a split, so that Select may leave records out.
func (d Dataset) SelectsRecords() bool { return d.Limit > 0 || d.Split != "" }

// IsInS3 reports whether a dataset's path is in a bucket.
func IsInS3(path string) bool { return strings.HasPrefix(path, "s3://") }

// s3Settings matches a path in S3 that has settings, such as ?endpoint=URL. Any other ? is a wildcard.
var s3Settings = regexp.MustCompile(`^(s3://.*?)(\?[a-z_]+=.*)$`)

// CutS3Settings splits a dataset's path before the settings of its bucket. Any other path has no settings.
func CutS3Settings(path string) (location, settings string) {
	if match := s3Settings.FindStringSubmatch(path); match != nil {
		return match[1], match[2]
	}
	return path, ""
}

// BaseName returns the last element of a dataset's path.
func BaseName(path string) string {
	location, _ := CutS3Settings(path)
	return filepath.Base(location)
}
