package recipe

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/tasks"
)

// keyError is an error about the value of one recipe key.
type keyError struct{ key, problem string }

func (e *keyError) Error() string { return e.key + ": " + e.problem }

// checkSpec validates a decoded spec, and returns its first mistake.
func checkSpec(s job.Spec) error {
	r := &resolver{spec: s, facts: Facts{Saved: &s}}
	if all := r.problems(); len(all) > 0 {
		return all[0]
	}
	if err := s.Layout.Check(); err != nil {
		return fmt.Errorf("layout: %w", err)
	}
	if hasTargets := s.Layout.Longest.Targets > 0; !s.Layout.IsZero() && hasTargets != (s.TaskType == tasks.Seq2SeqLM) {
		return fmt.Errorf("layout: expected targets exactly if task_type is %s", tasks.Seq2SeqLM)
	}
	return s.Input.CheckEmbeddings()
}

// CheckMethod returns the first mistake in the section that configures a method.
func CheckMethod(t job.Tuning) error {
	r := &resolver{spec: job.Spec{Tuning: t}}

	section := job.MethodNamed(t.Method).Section
	if section == "" {
		return nil
	}

	for _, k := range keys {
		if k.section != section {
			continue
		}
		if err := r.problemOf(k); err != nil {
			return err
		}
	}
	return nil
}

// problems validates all recipe keys, and returns at most one error for each.
func (r *resolver) problems() (all []*keyError) {
	reported := map[string]bool{}
	for _, k := range keys {
		if isList(k.section) {
			continue
		}

		if err := r.problemOf(k); err != nil && !reported[err.key] {
			reported[err.key] = true
			all = append(all, err)
		}
	}
	return all
}

// problemOf validates one key, and returns its first error, or nil.
func (r *resolver) problemOf(k *key) *keyError {
	v := k.in(&r.spec)

	if k.section != "" {
		hasSection := v.IsValid()
		needsSection := k.method == r.spec.Method && r.spec.InitFrom == ""

		switch {
		case !hasSection && needsSection:
			return &keyError{key: k.section, problem: "missing; expected the section that configures method " + k.method}
		case !hasSection:
			return nil
		case job.MethodNamed(r.spec.Method).Name == "":
			// The method's name is unknown, which the check of the key "method" reports. Do not also complain that
			// this section does not belong to that method.
			return nil
		case k.method != r.spec.Method:
			problem := fmt.Sprintf("configures method %s, but method is %s; leave one of the two out", k.method, r.spec.Method)
			return &keyError{key: k.section, problem: problem}
		}
	}

	// A key that does not apply to the task, such as beta for a classifier, is left at zero. That is no mistake,
	// even if zero is outside the key's bounds.
	if isZero(v) && !k.accepts(r.spec.TaskType) {
		return nil
	}

	if err := k.checkValue(k.name, v, r.wrote(k.name)); err != nil {
		return err
	}
	if problem := r.problemWithOthers(k, v); problem != "" {
		return &keyError{key: k.name, problem: problem}
	}
	return nil
}

// checkValue checks a value against the key's choices and bounds. name is the key's name in errors, and written
// says whether the user has set the value.
func (k *key) checkValue(name string, v reflect.Value, written bool) *keyError {
	switch {
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			if err := k.checkValue(fmt.Sprintf("%s[%d]", name, i), v.Index(i), true); err != nil {
				return err
			}
		}
		return nil
	case v.Kind() == reflect.Struct:
		return checkEntry(entrySection(k.name), name, v)
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return k.checkValue(name, v.Elem(), true)
	case v.Kind() == reflect.Pointer:
		return nil
	case k.optional && isZero(v) && !written:
		return nil
	}

	problem := ""
	if k.choices != nil {
		problem = k.choices.problem(v.String())
	}
	if k.bounds != nil {
		problem = k.bounds.problem(v.Convert(reflect.TypeFor[float64]()).Float())
	}

	if problem == "" {
		return nil
	}
	if k.optional && k.bounds != nil && isZero(v) {
		problem += ", or leave the key out"
	}
	return &keyError{key: name, problem: problem}
}

// checkEntry checks a dataset or a grader. name is the entry's name in errors, such as datasets[0].
func checkEntry(section, name string, entry reflect.Value) *keyError {
	for _, k := range keys {
		if k.section != section {
			continue
		}

		fieldName := name + strings.TrimPrefix(k.name, section)
		if err := k.checkValue(fieldName, entry.FieldByIndex(k.field.Index), false); err != nil {
			return err
		}

		if k.checkEntry == nil {
			continue
		}
		if problem := k.checkEntry(entry.Interface()); problem != "" {
			return &keyError{key: fieldName, problem: problem}
		}
	}
	return nil
}

// problemWithOthers checks a key's value against the task and the other keys.
func (r *resolver) problemWithOthers(k *key, v reflect.Value) string {
	task := r.spec.TaskType
	isFixed := k.fixed != nil && v.Interface() == k.fixed(task)

	if task.Check() == nil && !k.accepts(task) && !isFixed {
		advice := k.wrongTaskAdvice
		if advice == "" {
			advice = "it requires " + wordlist.Or(k.tasks)
		}
		return fmt.Sprintf("%s is not supported with task_type %s; %s", describeValue(v), task, advice)
	}

	// Report a pair of mutually exclusive keys only once, at the key that comes later in the table.
	other := keysByName[k.excludes]
	excludesEarlierKey := other != nil && slices.Index(keys, other) < slices.Index(keys, k)
	if excludesEarlierKey {
		otherValue := other.in(&r.spec)
		if !isZero(v) && !isZero(otherValue) {
			return fmt.Sprintf("%v together with %s %v; expected one of the two", v, other.name, otherValue)
		}
	}

	if k.check != nil {
		return k.check(r)
	}
	return ""
}

// describeValue returns a value as errors show it.
func describeValue(v reflect.Value) string {
	if v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct {
		return "a list"
	}
	return fmt.Sprint(reflect.Indirect(v))
}

// knowsData reports whether the defaults that depend on the data can be chosen yet. That is so once the examples have
// been counted, or if the job is resumed and takes these values from its saved spec.
func (r *resolver) knowsData() bool { return r.facts.Saved != nil || r.facts.Tokens.Examples > 0 }

// isPending reports whether a key's value is still to be chosen from the data.
func (r *resolver) isPending(name string) bool {
	return !r.knowsData() && !r.wrote(name) && !r.isDecided(keysByName[name])
}

// when returns the formatted message if isWrong is true, and "" otherwise. Checks return "" for a valid value.
func when(isWrong bool, format string, args ...any) string {
	if !isWrong {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// ofEntry wraps a check of a job.Dataset or a job.Grader, so that checks of both fit into the same field of a key.
func ofEntry[T any](check func(T) string) func(any) string {
	return func(entry any) string { return check(entry.(T)) }
}

// bounds are the range of a number.
type bounds struct {
	min, max                   float64
	minExclusive, maxExclusive bool
}

const (
	unbounded = math.MaxInt32
	maxTokens = 1 << 20
)

// between returns the range [from, to].
func between(from, to float64) *bounds { return &bounds{min: from, max: to} }

// positive returns the range (0, to].
func positive(to float64) *bounds { return &bounds{max: to, minExclusive: true} }

var (
	belowOne    = &bounds{max: 1, maxExclusive: true} // [0, 1)
	nonNegative = between(0, unbounded)
)

// problem returns what is wrong with a number, or "". NaN is never in range.
func (b *bounds) problem(x float64) string {
	aboveMin := x > b.min || (x == b.min && !b.minExclusive)
	belowMax := x < b.max || (x == b.max && !b.maxExclusive)
	return when(!aboveMin || !belowMax, "%v; expected %s", x, b)
}

func (b *bounds) String() string {
	from := "from"
	if b.minExclusive {
		from = "above"
	}
	if b.max == unbounded {
		return fmt.Sprintf("a number %s %v", from, b.min)
	}

	to := "to"
	if b.maxExclusive {
		to = "and below"
	}
	return fmt.Sprintf("a number %s %v %s %.10g", from, b.min, to, b.max)
}

// choices are the values of an enumerated key.
type choices struct {
	supported   []string
	rare        []string          // supported values that errors do not suggest
	unsupported []string          // values that only other trainers support
	spellings   map[string]string // other trainers' values, mapped to Carillon's

	advice func(value string) string // optional: what to do instead of a value, or ""
}

func oneOf(supported ...string) *choices { return &choices{supported: supported} }

// problem returns what is wrong with a value, or "".
func (c *choices) problem(value string) string {
	expected := "expected " + wordlist.Or(c.supported)

	switch {
	case slices.Contains(c.supported, value), slices.Contains(c.rare, value):
		return ""
	case value == "":
		return "missing; " + expected
	case slices.Contains(c.unsupported, value):
		return value + " is not supported yet; " + expected
	case c.advice != nil && c.advice(value) != "":
		return c.advice(value)
	case c.spellings[value] != "":
		return fmt.Sprintf("%s is spelled %s here", value, c.spellings[value])
	}
	return fmt.Sprintf("%q is unknown; %s", value, expected)
}
