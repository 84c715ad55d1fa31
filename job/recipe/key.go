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

	// If the recipe does not set the key, four fields are asked for a default, in this order: learned, choose, derive
	// and value. The first result that is not nil is used. If there is none, the key gets the zero value of its type.

	// value is a constant default.
	value any
	// reason explains the default to the user, unless the choose function returns its own explanation.
	reason string
	// derive computes a default from the keys that come earlier in the table.
	derive func(r *resolver) any
	// choose computes a default from the data or the model. If it returns a reason, the choice is shown to the user
	// before training. A resumed job does not call it, and reuses the value in its checkpoint.
	choose func(r *resolver) (value any, reason string)
	// supersededBy lists keys that make the choose function unnecessary if they are set and not zero. For example,
	// no val_set_size is chosen if the recipe sets test_datasets.
	supersededBy []string
	// learned returns the value that the init_from adapter was trained with, or nil if the task does not use the key.
	learned func(r *resolver) any
	// doc describes the default in docs/reference/recipe.md. If it is empty, the constant default and its reason are shown.
	doc string

	// complete post-processes the value, whether set or defaulted. For example, it replaces a path with the file's contents.
	complete func(r *resolver) any
	// unsaved keeps a default out of the recipe that a run saves, because setting the key explicitly has further
	// effects. For example, an explicit sequence_len also truncates inputs at inference.
	unsaved bool

	bounds  *bounds
	choices *choices
	// optional means that the zero value stands for "not set", and is accepted even if bounds or choices exclude it.
	optional bool
	// check returns what is wrong with the value, or with its combination with other keys, or "".
	check func(r *resolver) string
	// checkEntry returns what is wrong with this key of a dataset or a grader, or "".
	checkEntry func(entry any) string
	// excludes names a mutually exclusive key. Setting either key with Recipe.With removes the other.
	excludes string

	// tasks lists the tasks that accept the key. nil means all tasks.
	tasks []tasks.Task
	// fixed returns the value that is forced on tasks that do not accept the key. nil forces the zero value.
	fixed func(tasks.Task) any
	// wrongTaskAdvice is added to the error if the key is set for a task that does not accept it.
	wrongTaskAdvice string

	// outsideIdentity means that the key cannot change the trained weights, so it may change when a job is resumed.
	outsideIdentity bool
	// trainingOnly means that the key affects only training, and neither the data nor the evaluation.
	trainingOnly bool
	// role is set for a key that changes only some evaluations.
	role Role
	// remote checks a value that a client of `carillon serve` has sent. It returns the reason for rejecting the value,
	// or "" to allow it. If it is nil, clients cannot set the key.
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
	// keysInFieldOrder lists the keys in the order of job.Spec's fields. It omits datasets.* and graders.*.
	keysInFieldOrder []*key
	keysByName       = map[string]*key{}
)

// init builds the table of keys. A variable initializer would be an initialization cycle, because the functions of
// some keys look up other keys in the table.
func init() {
	rows := slices.Concat(
		modelKeys(),
		methodKeys(),
		dataKeys(),
		objectiveKeys(),
		forTraining(integerKeys()),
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

// forTraining marks all the given keys as trainingOnly.
func forTraining(rows []key) []key {
	for i := range rows {
		rows[i].trainingOnly = true
	}
	return rows
}

// topLevelFields are the fields of job.Spec. Listing them again for each key would slow down the start of every command.
var topLevelFields = reflect.VisibleFields(reflect.TypeFor[job.Spec]())

// findField sets the key's section, method and struct fields from its name.
func (k *key) findField() {
	fields := topLevelFields

	section, name := splitName(k.name)
	if section != "" {
		k.section = section
		k.method = methodOf(section)
		k.sectionField = fieldByName(fields, section)
		fields = reflect.VisibleFields(k.sectionField.Type.Elem())
	}

	k.field = fieldByName(fields, name)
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

// Role says what a key does, if that decides whether it changes an evaluation. Other keys have the zero Role.
type Role int

// These are the roles.
const (
	ShapesModel    Role = iota + 1 // The key says how a model is built.
	NamesBase                      // The key says which weights a model starts from.
	SelectsRecords                 // The key selects the validation set.
)

// RoleOf returns the role of a key.
func RoleOf(name string) Role {
	if k := keysByName[name]; k != nil {
		return k.role
	}
	return 0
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

// isList reports whether a section is a list of entries. Its keys, such as datasets.path, occur once per entry.
func isList(section string) bool { return section == "datasets" || section == "graders" }

// entrySection maps "test_datasets" to "datasets", because both lists share the keys datasets.*. It returns other
// names unchanged.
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
func fieldByName(fields []reflect.StructField, name string) reflect.StructField {
	for _, f := range fields {
		if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag == name {
			return f
		}
	}
	panic("recipe: job.Spec has no field for the key " + name)
}

// typ returns the type of the key's values.
func (k *key) typ() reflect.Type { return k.field.Type }

// in returns the field of s that holds the key's value. It returns the zero Value if the key's section, such as
// s.LoRA, is nil. It also does so for datasets.* and graders.*, which have no single field.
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
