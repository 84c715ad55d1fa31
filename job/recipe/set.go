package recipe

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

// With returns a copy of the recipe with some keys changed. Each change is key=value, with the value in YAML:
//
//	lora.r=16              sets a key
//	labels=a,b             sets a list; the brackets are optional
//	lora=null              removes a key or a section
//	init_from=             removes a key whose default is empty
//	split_by="null"        sets the text null; other text needs no quotes
//	datasets.output=x      changes all datasets, except those with replay: true
//	datasets.0.output=x    changes the first dataset
//
// A change removes conflicting keys from the recipe: max_steps removes num_epochs, and a method removes the
// sections of other methods. [Recipe.Notes] lists the removed keys. Conflicting changes within one call are all
// kept, and Resolve rejects them. The error is a *job.InputError.
func (r Recipe) With(changes ...string) (Recipe, error) {
	next := r.clone()
	changed := map[*key]bool{}

	for _, change := range changes {
		name, text, ok := strings.Cut(change, "=")
		if !ok {
			return r, job.BadInput(fmt.Errorf("%s: expected key=value", change))
		}

		values, err := next.parseChange(name, text)
		if err != nil {
			return r, job.BadInput(fmt.Errorf("%s: %w", change, err))
		}

		for k, value := range values {
			next.store(k, value, FromFlag)
			next.forgetLines(k)
			changed[k] = true
		}
	}

	for _, k := range keys {
		if changed[k] {
			next.removeExcluded(k, changed)
		}
	}
	next.reconcileBatchKeys(changed)
	next.noteKeptRate(r, changed)
	return next, nil
}

// Without returns the recipe without some keys, so that they have their defaults.
func (r Recipe) Without(names ...string) Recipe {
	r = r.clone()
	for _, name := range names {
		r.remove(keysByName[name])
	}
	return r
}

// WithReplay returns the recipe with an additional replayed dataset. If the recipe already replays that file, only
// its weight changes.
func (r Recipe) WithReplay(path string, weight float64) Recipe {
	k := keysByName["datasets"]
	datasets := r.datasets(k)

	i := slices.IndexFunc(datasets, func(d job.Dataset) bool { return d.Replay && samePath(d.Path, path) })
	if i < 0 {
		i = len(datasets)
		datasets = append(datasets, job.Dataset{Path: path, Replay: true})
	}
	datasets[i].Weight = weight

	r = r.clone()
	r.store(k, datasets, FromFlag)
	return r
}

func samePath(a, b string) bool {
	x, errX := filepath.Abs(a)
	y, errY := filepath.Abs(b)
	return errX == nil && errY == nil && x == y
}

// clone returns a copy whose maps may be changed.
func (r Recipe) clone() Recipe {
	values := map[*key]written{}
	maps.Copy(values, r.values)

	r.values = values
	r.lines = maps.Clone(r.lines)
	r.notes = slices.Clip(r.notes)
	return r
}

// store sets a key. A nil value removes the key, and for most keys so does an empty value. An empty list in a
// method's section is kept, because it may override the list of the init_from adapter.
func (r *Recipe) store(k *key, value any, source Source) {
	hasDefault := k.value != nil || k.derive != nil
	isSectionList := k.section != "" && k.typ().Kind() != reflect.String
	emptyMeansUnset := k.optional || k.choose != nil || (!hasDefault && !isSectionList)

	if value == nil || (emptyMeansUnset && isEmpty(reflect.ValueOf(value))) {
		r.remove(k)
		return
	}
	r.values[k] = written{value: value, source: source}
}

func (r *Recipe) remove(k *key) {
	delete(r.values, k)
	r.forgetLines(k)
}

// forgetLines drops a key's line numbers, so that errors do not point to a value that was overridden.
func (r *Recipe) forgetLines(k *key) {
	if k == nil {
		return
	}
	maps.DeleteFunc(r.lines, func(name string, _ int) bool { return name == k.name || strings.HasPrefix(name, k.name+"[") })
}

// removeExcluded removes the keys that conflict with the changed key k, and adds a note about them. Keys that
// the same call of With has changed are kept.
func (r *Recipe) removeExcluded(k *key, changed map[*key]bool) {
	w, ok := r.values[k]
	if !ok || isZero(reflect.ValueOf(w.value)) {
		return
	}

	var removed []string
	for _, other := range keys {
		ofOtherMethod := k.name == "method" && other.method != "" && other.method != w.value
		isExcluded := other.name == k.excludes || ofOtherMethod

		theirs, isSet := r.values[other]
		if !isSet || !isExcluded || changed[other] {
			continue
		}

		r.remove(other)
		if !isZero(reflect.ValueOf(theirs.value)) {
			removed = append(removed, fmt.Sprintf("%s: %s", other.name, job.Canonical(theirs.value)))
		}
	}

	if removed != nil {
		r.notes = append(r.notes, fmt.Sprintf("%s: %v replaces the recipe's %s", k.name, w.value, strings.Join(removed, ", ")))
	}
}

// noteKeptRate adds a note if With changes the method but keeps the recipe's explicit learning rate. That rate is
// probably wrong for the new method, because the methods' defaults differ thirtyfold. The user may never have chosen
// it: the recipe that a run saves always sets learning_rate.
func (r *Recipe) noteKeptRate(original Recipe, changed map[*key]bool) {
	method := keysByName["method"]
	rate := keysByName["learning_rate"]

	old := original.values[method].value
	methodChanged := old != nil && old != r.values[method].value
	keepsRate := r.Has(rate.name) && !changed[rate]
	if methodChanged && keepsRate {
		r.notes = append(r.notes, fmt.Sprintf("learning_rate: %v stays, although the recipe has it for method %v; "+
			"learning_rate=null gives the new method's default", r.values[rate].value, old))
	}
}

// reconcileBatchKeys restores batch_size = lanes * micro_batch_size if With has broken that equation. It removes one of
// the three keys that With did not change, so that this key is recomputed from the other two. It prefers to keep
// batch_size, which matters most to the result.
func (r *Recipe) reconcileBatchKeys(changed map[*key]bool) {
	micro := keysByName["micro_batch_size"]
	lanes := keysByName["lanes"]
	batch := keysByName["batch_size"]
	value := func(k *key) int {
		n, _ := r.values[k].value.(int)
		return n
	}

	isChanged := changed[micro] || changed[lanes] || changed[batch]
	product := value(lanes) * value(micro)
	isInconsistent := product != 0 && value(batch) != 0 && value(batch) != product
	if !isChanged || !isInconsistent {
		return
	}

	for _, k := range []*key{micro, lanes, batch} {
		if !changed[k] {
			r.notes = append(r.notes, fmt.Sprintf("the recipe's %s: %d is replaced, so that batch_size is lanes x micro_batch_size",
				k.name, value(k)))
			r.remove(k)
			return
		}
	}
}

// datasetKey matches datasets.KEY, datasets.0.KEY and datasets[0].KEY, and the same for test_datasets.
var datasetKey = regexp.MustCompile(`^((?:test_)?datasets)(?:\.(\d+)|\[(\d+)\])?\.(.+)$`)

// parseChange returns the values that the change name=text sets. A nil value removes its key. The map has
// several entries if name is a section, and none if name is another trainer's key that is ignored.
func (r Recipe) parseChange(name, text string) (map[*key]any, error) {
	if m := datasetKey.FindStringSubmatch(name); m != nil {
		list := keysByName[m[1]]
		index := m[2] + m[3] // at most one of the two forms has matched
		entryKey := m[4]
		datasets, err := r.changeDatasets(list, index, entryKey, text)
		return map[*key]any{list: datasets}, err
	}
	if variable, ok := strings.CutPrefix(name, "chat_template_kwargs."); ok {
		return nil, fmt.Errorf("%s: set all of them at once, as in chat_template_kwargs={%s: %s}", name, variable, text)
	}

	full, err := lookUp("", name, text)
	if err != nil {
		return nil, err
	}
	if full == "" {
		return nil, nil
	}

	if text == "null" {
		removed := map[*key]any{}
		for _, k := range keysInFieldOrder {
			if k.name == full || k.section == full {
				removed[k] = nil
			}
		}
		return removed, nil
	}

	// A section such as lora is not in keysByName, and is parsed like a struct.
	typ := reflect.TypeFor[struct{}]()
	if k := keysByName[full]; k != nil {
		typ = k.typ()
	}
	n, err := valueNode(typ, text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", full, err)
	}

	p := newParser()
	p.readKey(full, n)
	return p.values, p.firstError()
}

// datasets returns a copy of the recipe's datasets or test_datasets.
func (r Recipe) datasets(list *key) []job.Dataset {
	datasets, _ := r.values[list].value.([]job.Dataset)
	return slices.Clone(datasets)
}

// changeDatasets applies the change name=text to one dataset of the list, and returns the new list. index is that
// dataset's position in decimal, or "" for all datasets without replay: true. A text of "null" or "" unsets the key.
func (r Recipe) changeDatasets(list *key, index, name, text string) ([]job.Dataset, error) {
	datasets := r.datasets(list)

	full, err := lookUp("datasets", name, text)
	if err != nil {
		return nil, err
	}
	if full == "" {
		return datasets, nil
	}

	position, _ := strconv.Atoi(index) // an empty index gives 0
	if len(datasets) == 0 {
		return nil, fmt.Errorf("%s has 0 datasets; add one with %[1]s={path: FILE}", list.name)
	}
	if position >= len(datasets) {
		return nil, fmt.Errorf("%s has %d datasets, which count from 0", list.name, len(datasets))
	}

	k := keysByName[full]
	value := reflect.New(k.typ()).Elem()
	if text != "" && text != "null" {
		n, err := valueNode(k.typ(), text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", full, err)
		}

		p := newParser()
		p.readValue(value, full, n)
		if err := p.firstError(); err != nil {
			return nil, err
		}
	}

	for i := range datasets {
		isSelected := i == position
		if index == "" {
			isSelected = !datasets[i].Replay
		}
		if isSelected {
			reflect.ValueOf(&datasets[i]).Elem().FieldByIndex(k.field.Index).Set(value)
		}
	}
	return datasets, nil
}

// valueNode parses a value from the command line, where text needs no quotes.
func valueNode(typ reflect.Type, text string) (*yaml.Node, error) {
	isText := typ.Kind() == reflect.String && typ != reflect.TypeFor[job.Kwargs]()
	isEmpty := strings.TrimSpace(text) == ""
	isList := typ.Kind() == reflect.Slice
	isCommaList := isList && typ.Elem().Kind() != reflect.Struct && !strings.HasPrefix(text, "[")

	switch {
	case isList && isEmpty:
		return &yaml.Node{Kind: yaml.SequenceNode}, nil
	case isText && text == job.QuotedNull:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: "null"}, nil
	case isText, isEmpty:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}, nil
	case isCommaList:
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for item := range strings.SplitSeq(text, ",") {
			n, err := valueNode(typ.Elem(), strings.TrimSpace(item))
			if err != nil {
				return nil, err
			}
			list.Content = append(list.Content, n)
		}
		return list, nil
	default:
		n, err := parseYAML([]byte(text))
		if errors.Is(err, errEmpty) {
			return nil, fmt.Errorf("found %q; expected a value", text)
		}
		return n, err
	}
}

// ChangesForMethod returns the changes that switch a job's recipe to another method. They also reset the keys
// that suit only the job's current method.
func ChangesForMethod(s job.Spec, method string) []string {
	changes := []string{"method=" + method}
	if s.InitFrom != "" {
		changes = append(changes, "init_from=", "init_sha256=")
	}
	if s.SaveDtype != "" && s.SaveDtype != "float32" {
		changes = append(changes, "save_dtype=float32")
	}

	keepsPooling := job.MethodNamed(method).KeepsArchitecture() && !s.IsFitted()
	if s.Pooling != "" && !keepsPooling {
		changes = append(changes, "pooling=null")
	}

	isFitted := job.IsFitted(method, s.TaskType)
	if isFitted && s.LabelSmoothingFactor > 0 {
		changes = append(changes, "label_smoothing_factor=null")
	}
	if isFitted && s.Balance == "sampling" {
		changes = append(changes, "balance=weights")
	}
	return changes
}
