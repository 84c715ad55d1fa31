package recipe

import (
	"slices"
	"strings"
	"unicode/utf8"

	"carillon/internal/wordlist"
	"carillon/job"
)

// datasetKeys returns the keys of an entry of datasets or test_datasets. Their defaults depend on the file, so
// the readers in package data infer them.
func datasetKeys() []key {
	return []key{
		{
			name: "datasets.path",
			doc:  "required",
			checkEntry: ofEntry(func(d job.Dataset) string {
				return when(d.Path == "", "missing; expected a file, a directory or the name of a dataset")
			}),
			remote: noValue,
		},
		{name: "datasets.type", doc: "[inferred](../guides/data.md#columns) from the records and the base model", remote: anyValue},
		{name: "datasets.input", doc: "inferred", remote: anyValue},
		{
			name: "datasets.output",
			doc:  "inferred",
			checkEntry: ofEntry(func(d job.Dataset) string {
				isInput := slices.Contains(d.Input, d.Output) || slices.Contains(d.Template.Columns(), d.Output)
				return when(d.Output != "" && isInput, "%q is an input, too; expected another column", d.Output)
			}),
			remote: anyValue,
		},
		{
			name:       "datasets.template",
			doc:        "one line per column if there are several or if they form a plain prompt, and otherwise none",
			checkEntry: ofEntry(checkTemplate),
			remote:     fewRepeats,
		},
		{name: "datasets.limit", doc: "0, all", bounds: nonNegative, remote: anyValue},
		{name: "datasets.weight", doc: "none, or 0.1 with `replay`", bounds: between(0, 1), remote: anyValue},
		{name: "datasets.replay", remote: anyValue},
		{
			name: "datasets.ds_type",
			doc:  "inferred from the extension; a .txt or unknown extension is text, unless the file looks like a table",
			checkEntry: ofEntry(func(d job.Dataset) string {
				isKnown := slices.Contains(job.FileTypes, d.DsType)
				return when(d.DsType != "" && !isKnown, "%q is unknown; expected %s", d.DsType, wordlist.Or(job.FileTypes))
			}),
			remote: anyValue,
		},
		{
			name: "datasets.split",
			doc:  "train",
			checkEntry: ofEntry(func(d job.Dataset) string {
				return when(!d.HasValidSplit(),
					"%q; expected one name, with or without a slice, such as train, train[:500] or train[10%%:20%%]", d.Split)
			}),
			remote: anyValue,
		},
		{name: "datasets.name", doc: "the dataset's default", remote: anyValue},
		{name: "datasets.columns", doc: "those of the header, or else column1, column2 and so on", remote: anyValue},
		{
			name:   "datasets.header",
			doc:    "false if you set `columns`, otherwise true unless the line looks like the records below it",
			remote: anyValue,
		},
		{name: "datasets.delimiter", doc: "detected", remote: anyValue},
		{
			name: "datasets.quotechar",
			doc:  "detected among the double and the single quote",
			checkEntry: ofEntry(func(d job.Dataset) string {
				isCharacter := utf8.RuneCountInString(d.QuoteChar) <= 1 && d.QuoteChar == strings.TrimSpace(d.QuoteChar)
				return when(!isCharacter && d.QuoteChar != job.NoQuotes, "%q; expected one character, or %s", d.QuoteChar, job.NoQuotes)
			}),
			remote: anyValue,
		},
		{
			name:     "datasets.label_position",
			doc:      "detected",
			choices:  oneOf(job.LabelAtStart, job.LabelAtEnd),
			optional: true,
			remote:   anyValue,
		},
		{name: "datasets.field", doc: "the only list of objects", remote: anyValue},
		{name: "datasets.encoding", doc: "UTF-8; a byte order mark takes precedence", remote: anyValue},
		{name: "datasets.sheet", doc: "the first", remote: anyValue},
		{name: "datasets.remove_columns", remote: anyValue},
		{
			name:            "datasets.max_expanded_gb",
			doc:             "0.512, or 1,000 times the size of the files if that is more",
			bounds:          nonNegative,
			outsideIdentity: true,
			remote:          func(job.Spec) string { return "a request cannot raise the server's limits" },
		},
		{name: "datasets.field_negative", doc: "negative, neg or negative_1", remote: anyValue},
		{name: "datasets.field_system", doc: "system", remote: anyValue},
		{name: "datasets.field_messages", doc: "messages or conversations", remote: anyValue},
		{name: "datasets.message_field_role", doc: "role or from", remote: anyValue},
		{name: "datasets.message_field_content", doc: "content or value", remote: anyValue},
		{name: "datasets.message_field_training", remote: anyValue},
		{name: "datasets.message_field_training_detail", doc: "train_detail or training_detail", remote: anyValue},
		{name: "datasets.roles", doc: "the usual names, such as human and gpt", checkEntry: ofEntry(checkRoles), remote: anyValue},
		{name: "datasets.roles_to_train", doc: "assistant", remote: anyValue},
		{name: "datasets.field_chosen", doc: "chosen", remote: anyValue},
		{name: "datasets.field_rejected", doc: "rejected", remote: anyValue},
	}
}

func checkTemplate(d job.Dataset) string {
	if d.Template == "" || d.Template == job.NoTemplate {
		return ""
	}
	if err := d.Template.Check(); err != nil {
		return err.Error()
	}

	columns := d.Template.Columns()
	isSame := slices.Equal(slices.Sorted(slices.Values(columns)), slices.Sorted(slices.Values(d.Input)))
	return when(d.Input != nil && !isSame, "it has the columns %q, and input has %q; expected the same, or no input", columns, d.Input)
}

func checkRoles(d job.Dataset) string {
	if _, err := d.RolesByName(); err != nil {
		return err.Error()
	}
	return ""
}
