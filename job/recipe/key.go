package recipe

import (
	"reflect"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
)

// key is all that is known about one key of a recipe. Its type and its description are those of the field of job.Spec
// that has its name in JSON.
type key struct {
	name string // such as lanes, lora.r or datasets.path

	// The default is the result of choose or derive. If the key has neither, or they return nil, it is value, and
	// without that the zero value of its type.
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
	// doc describes the default in the reference, unless value says it all.
	doc string

	// complete returns what the job needs in place of the value, such as the text of a file for its name.
	complete func(r *resolver) any
	// unsaved keeps a chosen value out of the recipe that a run saves, because it would mean more if it were written.
	unsaved bool

	bounds  *bounds
	choices *choices
	// optional means that the zero value stands for an unset key, although bounds or choices do not allow it.
	optional bool
	// check returns what is wrong with the value, or with its combination with other keys, or "".
	check func(r *resolver) string
	// checkEntry is check for a key of a dataset or a grader.
	checkEntry func(entry any) string
	// excludes is a key that cannot be set as well. A later change of either replaces the other.
	excludes string

	// tasks accept the key; nil means all. With other tasks it is zero, or the result of fixed.
	tasks []tasks.Task
	fixed func(tasks.Task) any
	// otherwise says what to do with another task.
	otherwise string

	// outsideIdentity means that the key cannot change the trained weights, so it may change when a job is resumed.
	outsideIdentity bool
	// trainingOnly means that the key says how weights are trained, and nothing about the data or its scores.
	trainingOnly bool
	// remote returns why a server's client may not set the key to its value, or "". nil forbids every value.
	remote func(s job.Spec) string

	// The rest follows from the name.
	section      string // the part before the dot, or "" at the top level
	method       string // the method that the section configures, or ""
	sectionField reflect.StructField
	field        reflect.StructField
}

var (
	// keys are the rows of all keys. Resolve fills in their defaults in this order.
	keys []*key
	// keysInFieldOrder has the order of the fields of job.Spec, and lacks the keys of a list's entries.
	keysInFieldOrder []*key
	keysByName       = map[string]*key{}
)

func init() { // some rows look up others, so they cannot be the initializer of keys
	rows := slices.Concat(
		modelKeys(), methodKeys(), dataKeys(), objectiveKeys(), tokenizationKeys(), batchKeys(), forTraining(optimizerKeys()),
		evaluationKeys(), forTraining(runKeys()), datasetKeys(), graderKeys(),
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

// findField fills in the part of a row that follows from its name.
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

// Keys returns the names of all keys, sorted. A key of a section or a list has that name before it: lora.r, datasets.path.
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

// entrySection returns the section with the keys of a list's entries.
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

// fieldByName returns the field of a struct that has a name in JSON.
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

// in returns the key's field in a spec. It is not valid if the spec lacks the key's section, or if the key is one of a
// list's entries.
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
