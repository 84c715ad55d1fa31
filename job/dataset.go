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
)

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
	key := NewRandomKey(0, ForLimit) // a bijection, so there are no ties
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
		return &keyError{".ds_type", fmt.Sprintf("%q is unknown; expected %s", d.DsType, joinOr(FileTypes))}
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
	if d.Template == "" {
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

// Named returns the inputs and the output that a dataset names with any of its keys.
func (d Dataset) Named() (inputs []string, output string) {
	inputs = d.Template.Columns()
	if inputs == nil {
		inputs = d.Input
	}
	if first := cmp.Or(d.FieldText, d.FieldPrompt, d.FieldSource, d.FieldInstruction); inputs == nil && first != "" {
		inputs = slices.DeleteFunc([]string{first, cmp.Or(d.FieldText2, d.FieldInput)}, func(name string) bool { return name == "" })
	}
	return inputs, cmp.Or(d.Output, d.FieldLabel, d.FieldCompletion, d.FieldTarget, d.FieldPositive, d.FieldOutput)
}
