package recipe

import (
	"reflect"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
)

// key describes one key of a recipe. Its type and its documentation come from the field of job.Spec with the same
// JSON name.
type key struct {
	name string // the full name, such as lanes, lora.r or datasets.path

	// value is the constant default. It applies if neither choose nor derive returns one. If value is nil too, the
	// default is the zero value of the key's type.
	value any
	// why is the reason for the default, unless choose gives one.
	why string
	// derive returns a default that follows from the keys before this one.
	derive func(r *resolver) any
	// choose returns a default that depends on the facts, too. A resumed job takes it from its checkpoint instead.
	// A choice with a reason is shown before training.
	choose func(r *resolver) (value any, reason string)
	// unless lists keys that decide the same thing. If one of them is set and not zero, choose is not called.
	unless []string
	// learned returns the key's value in Facts.Learned, or nil if the task has no use for it. With init_from it is the default.
	learned func(r *resolver) any
	// doc describes the default in the reference page. If it is empty, the page shows value and why.
	doc string

	// complete returns a replacement for the value, such as a file's contents for its name.
	complete func(r *resolver) any
	// unsaved keeps a default out of the recipe that a run saves, because setting the key explicitly has further
	// effects. For example, an explicit sequence_len also truncates inputs at inference.
	unsaved bool

	bounds  *bounds
	choices *choices
	// optional means that the zero value stands for an unset key, although bounds or choices do not allow it.
	optional bool
	// check returns what is wrong with the value, or with its combination with other keys, or "".
	check func(r *resolver) string
	// checkEntry returns what is wrong with this key of a dataset or a grader, or "".
	checkEntry func(entry any) string
	// excludes names a mutually exclusive key. Setting either key with Recipe.With removes the other.
	excludes string

	// tasks lists the tasks that accept the key. nil means all tasks.
	tasks []tasks.Task
	// fixed returns the key's value for a task that does not accept the key. Without fixed, that value is zero.
	fixed func(tasks.Task) any
	// otherwise is the advice in the error for a task that does not accept the key.
	otherwise string

	// outsideIdentity means that the key cannot change the trained weights, so it may change when a job is resumed.
	outsideIdentity bool
	// trainingOnly means that the key affects only training, and neither the data nor the evaluation.
	trainingOnly bool
	// remote returns why a server's client may not set the key to its value, or "". nil forbids every value.
	remote func(s job.Spec) string

	// findField derives the remaining fields from the name.
	section      string // the part before the dot, or "" at the top level
	method       string // the method that the section configures, or ""
	sectionField reflect.StructField
	field        reflect.StructField
}

var (
	// keys is the table of all keys. Resolve fills in their defaults in this order.
	keys []*key
	// keysInFieldOrder lists the keys in the order of job.Spec's fields, without those of list entries.
	keysInFieldOrder []*key
	keysByName       = map[string]*key{}
)

// init builds the table. A variable initializer would be cyclic, because some rows look up other rows.
func init() {
	rows := slices.Concat(
		modelKeys(),
		methodKeys(),
		dataKeys(),
		objectiveKeys(),
		tokenizationKeys(),
		batchKeys(),
		forTraining(optimizerKeys()),
		evaluationKeys(),
		forTraining(runKeys()),
		datasetKeys(),
		graderKeys(),
	)

	for _, k := range rows {
		k.findField()
		keys = append(keys, &k)
		keysByName[k.name] = &k

		if !isList(k.section) {
			keysInFieldOrder = append(keysInFieldOrder, &k)
		}
	}

	position := func(k *key) []int { return slices.Concat(k.sectionField.Index, k.field.Index) }
	slices.SortFunc(keysInFieldOrder, func(a, b *key) int { return slices.Compare(position(a), position(b)) })
}

// forTraining marks all rows as trainingOnly.
func forTraining(rows []key) []key {
	for i := range rows {
		rows[i].trainingOnly = true
	}
	return rows
}

// findField sets the key's section, method and struct fields from its name.
func (k *key) findField() {
	parent := reflect.TypeFor[job.Spec]()

	section, name := splitName(k.name)
	if section != "" {
		k.section = section
		k.method = methodOf(section)
		k.sectionField = fieldByName(parent, section)
		parent = k.sectionField.Type.Elem()
	}

	k.field = fieldByName(parent, name)
}

// Keys returns the sorted names of all keys. Nested keys have dotted names, such as lora.r and datasets.path.
func Keys() []string {
	var names []string
	for _, k := range keys {
		names = append(names, k.name)
	}
	slices.Sort(names)
	return names
}

// Accepts reports whether a recipe for the task may set the key.
func Accepts(task tasks.Task, name string) bool { return keysByName[name].accepts(task) }

func (k *key) accepts(task tasks.Task) bool { return k.tasks == nil || slices.Contains(k.tasks, task) }

// IsForTraining reports whether a key, or a method's section, cannot change the evaluation of a trained model.
func IsForTraining(name string) bool {
	k := keysByName[name]
	if k == nil {
		return methodOf(name) != ""
	}
	return k.trainingOnly || k.method != ""
}

// allTasksBut returns the tasks that are not listed.
func allTasksBut(others ...tasks.Task) []tasks.Task {
	return tasks.Where(func(t tasks.Task) bool { return !slices.Contains(others, t) })
}

// splitName returns lora and r for lora.r, and "" and lanes for lanes.
func splitName(full string) (section, name string) {
	if section, name, ok := strings.Cut(full, "."); ok {
		return section, name
	}
	return "", full
}

// joinName is the inverse of splitName.
func joinName(section, name string) string {
	if section == "" {
		return name
	}
	return section + "." + name
}

// isList reports whether a section is a list, and its keys are those of each entry.
func isList(section string) bool { return section == "datasets" || section == "graders" }

// entrySection returns the section that defines the keys of a list's entries: datasets for test_datasets.
func entrySection(list string) string { return strings.TrimPrefix(list, "test_") }

// methodOf returns the name of the method that a section configures, or "".
func methodOf(section string) string {
	for _, m := range job.Methods {
		if m.Section == section && section != "" {
			return m.Name
		}
	}
	return ""
}

// fieldByName returns the struct field with the given JSON name. It panics if there is none.
func fieldByName(t reflect.Type, name string) reflect.StructField {
	for _, f := range reflect.VisibleFields(t) {
		if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag == name {
			return f
		}
	}
	panic("recipe: " + t.String() + " has no field for the key " + name)
}

// typ returns the type of the key's values.
func (k *key) typ() reflect.Type { return k.field.Type }

// in returns the key's field in a spec. It returns the zero Value if the spec lacks the key's section, or if the
// key belongs to the entries of a list.
func (k *key) in(s *job.Spec) reflect.Value {
	parent := reflect.ValueOf(s).Elem()

	if k.section != "" {
		pointer := parent.FieldByIndex(k.sectionField.Index)
		if isList(k.section) || pointer.IsNil() {
			return reflect.Value{}
		}
		parent = pointer.Elem()
	}

	return parent.FieldByIndex(k.field.Index)
}

// set stores a value of the key in a spec, and creates the key's section if that is missing.
func (k *key) set(s *job.Spec, value any) {
	if !k.in(s).IsValid() {
		pointer := reflect.ValueOf(s).Elem().FieldByIndex(k.sectionField.Index)
		pointer.Set(reflect.New(pointer.Type().Elem()))
	}

	k.in(s).Set(reflect.ValueOf(value).Convert(k.typ()))
}

// isEmpty reports whether a value is "", nil, or a list or a map without entries.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Pointer:
		return v.IsNil()
	}
	return false
}

// isZero reports whether a value is empty, 0 or false.
func isZero(v reflect.Value) bool { return isEmpty(v) || v.IsZero() }
