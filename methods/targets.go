package methods

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/agnivade/levenshtein"
	"github.com/dlclark/regexp2/v2"

	"carillon/nn"
)

// AllLinear among the target modules means every linear layer except a language model's
// head and the routers of experts.
const AllLinear = "all-linear"

// targets are the modules that a method changes. As in PEFT, they are given as a list of module paths or path
// suffixes, as one regular expression (in Python's syntax) that matches full paths, or as AllLinear.
type targets struct {
	key           string // section of the recipe, for errors
	include       selection
	exclude       selection
	modulesToSave []string // fully trained modules, whose submodules are never targets
	layers        []int    // layers to which the targets are restricted; nil means all
}

// selection is a list of module names, or one regular expression.
type selection struct {
	names      []string
	expression *expression
}

// newSelection parses a list of modules from a recipe. key is the list's recipe key, for error messages.
func newSelection(key string, list []string) (selection, error) {
	i := slices.IndexFunc(list, IsExpression)
	if i < 0 {
		return selection{names: list}, nil
	}
	if len(list) > 1 {
		return selection{}, fmt.Errorf("%s: %q is a regular expression in a list; expected it as the only entry, or only module names",
			key, list[i])
	}

	e, err := compile(key, "^(?:"+list[0]+")$", new(atomic.Bool))
	return selection{names: list, expression: e}, err
}

// IsExpression reports whether s is a regular expression: it contains characters that no
// module name has.
func IsExpression(s string) bool { return strings.ContainsAny(s, `\*+?()[]{}|^$`) }

// matchTimeout limits the time for matching one name, because a backtracking expression can take exponential
// time. Only tests change it.
var matchTimeout = time.Second

// expression is a regular expression for module or parameter names. An untrusted adapter can contain an expression
// that takes hours to match, so all matching stops after the first timeout.
type expression struct {
	*regexp2.Regexp
	key     string       // the recipe key, for error messages
	tooSlow *atomic.Bool // set after a timeout; shared by all expressions of the recipe key
}

func compile(key, text string, tooSlow *atomic.Bool) (*expression, error) {
	e, err := regexp2.Compile(text, regexp2.None)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}

	e.MatchTimeout = matchTimeout
	return &expression{Regexp: e, key: key, tooSlow: tooSlow}, nil
}

// matches reports whether the expression matches a name. After a timeout it returns false, and the err method
// reports the timeout.
func (e *expression) matches(name string) bool {
	if e.tooSlow.Load() {
		return false
	}

	ok, err := e.MatchString(name)
	if err != nil {
		e.tooSlow.Store(true)
		return false
	}
	return ok
}

// err returns an error if matching has timed out. e may be nil.
func (e *expression) err() error {
	if e == nil || !e.tooSlow.Load() {
		return nil
	}
	return fmt.Errorf("%s: an expression such as %.80q takes more than %v for one name of the model; simplify it",
		e.key, e, matchTimeout)
}

// has reports whether a path is selected.
func (s selection) has(path string) bool {
	if s.expression != nil {
		return s.expression.matches(path)
	}
	return slices.ContainsFunc(s.names, func(name string) bool { return endsIn(path, name) })
}

// endsIn reports whether name is the whole path, or a suffix of it that follows a dot.
func endsIn(path, name string) bool {
	return path == name || strings.HasSuffix(path, "."+name)
}

// isAllLinear reports whether the selection includes AllLinear.
func (s selection) isAllLinear() bool { return slices.Contains(s.names, AllLinear) }

func newTargets(key string, include, exclude, saved []string, layers []int) (t targets, err error) {
	t = targets{key: key, modulesToSave: saved, layers: layers}
	if t.include, err = newSelection(key+".target_modules", include); err != nil {
		return t, err
	}
	if t.exclude, err = newSelection(key+".exclude_modules", exclude); err != nil {
		return t, err
	}

	if layers != nil && t.include.expression != nil {
		return t, fmt.Errorf(
			"%s.layers_to_transform is set with a regular expression in target_modules; select the layers in the expression", key)
	}
	return t, nil
}

// changesLinear reports whether a linear layer is a target. AllLinear does not cover a language model's head or a router, so these
// are targets only if they are named.
func (t targets) changesLinear(path string, l nn.Linear) bool {
	if l.Role.Has(nn.LMHead | nn.Router) {
		return !l.IsParameter && t.has(path)
	}
	return t.selects(path)
}

// selects reports whether a module is a target, either by its name or through AllLinear.
func (t targets) selects(path string) bool {
	if t.has(path) {
		return true
	}
	return t.include.isAllLinear() && t.allowed(path) && t.inLayers(path)
}

// has reports whether a module is a target by its name.
func (t targets) has(path string) bool {
	if !t.include.has(path) || !t.allowed(path) {
		return false
	}

	// layers_to_transform does not restrict a module that target_modules names by its full path.
	return slices.Contains(t.include.names, path) || t.inLayers(path)
}

// allowed reports whether a module is neither excluded nor fully trained.
func (t targets) allowed(path string) bool {
	if t.exclude.has(path) || InHead(path) {
		return false
	}
	return !slices.ContainsFunc(t.modulesToSave, func(m string) bool {
		return strings.Contains("."+path+".", "."+m+".")
	})
}

// layerNumber captures the 3 in a path such as "model.layers.3.mlp.up_proj".
var layerNumber = regexp.MustCompile(`^.*?\.[^.]*\.(\d+)\.`)

// layerIn returns the layer number in a module's path.
func layerIn(path string) (int, bool) {
	found := layerNumber.FindStringSubmatch(path)
	if found == nil {
		return 0, false
	}
	n, err := strconv.Atoi(found[1])
	return n, err == nil
}

// inLayers reports whether a module is in one of the selected layers. The first number in
// its path is the layer.
func (t targets) inLayers(path string) bool {
	if t.layers == nil {
		return true
	}
	n, ok := layerIn(path)
	return ok && slices.Contains(t.layers, n)
}

// check returns an error if a name matches no module, or no module is a target.
func (t targets) check(modules []string) error {
	namesErr := t.checkNames(modules)

	// A regular expression that has timed out matches nothing, so namesErr would be misleading. Report the timeout
	// instead. It is known only now, because checkNames does the matching.
	if err := t.include.expression.err(); err != nil {
		return err
	}
	if err := t.exclude.expression.err(); err != nil {
		return err
	}
	return namesErr
}

func (t targets) checkNames(modules []string) error {
	for _, name := range t.include.names {
		if name == AllLinear || t.include.expression != nil {
			continue
		}
		if !slices.ContainsFunc(modules, func(path string) bool { return endsIn(path, name) }) {
			return fmt.Errorf("%s.target_modules: the model has no module %q; it has %q: choose among them, or write %s",
				t.key, name, byDistance(name, lastParts(modules)), AllLinear)
		}
	}

	if !slices.ContainsFunc(modules, t.selects) {
		return t.noTargetError(modules)
	}
	return nil
}

// checkExclusions returns an error if an entry of exclude_modules matches no module.
func (t targets) checkExclusions(modules []string) error {
	for _, name := range t.exclude.names {
		entry := selection{names: []string{name}, expression: t.exclude.expression}
		if slices.ContainsFunc(modules, entry.has) {
			continue
		}

		example, _ := layersOf(modules)
		return fmt.Errorf("%s.exclude_modules: %q matches no module path such as %q; the paths end in %q",
			t.key, name, example, byDistance(name, lastParts(modules)))
	}
	return nil
}

// checkLayers returns an error if a layer in layers_to_transform contains no target. changed lists the targets' paths.
func (t targets) checkLayers(changed []string) error {
	for _, layer := range t.layers {
		isInLayer := func(path string) bool {
			n, ok := layerIn(path)
			return ok && n == layer
		}

		if !slices.ContainsFunc(changed, isInLayer) {
			return fmt.Errorf("%s.layers_to_transform: layer %d has no module of target_modules %q; layers are numbered from 0",
				t.key, layer, t.include.names)
		}
	}
	return nil
}

// noTargetError explains why no module is a target.
func (t targets) noTargetError(modules []string) error {
	named := slices.DeleteFunc(slices.Clone(modules), func(path string) bool {
		return !t.include.isAllLinear() && !t.include.has(path)
	})
	example, n := layersOf(modules)

	switch {
	case len(named) == 0:
		return fmt.Errorf("%s.target_modules: %q matches no full module path such as %q; the paths end in %q",
			t.key, t.include.names[0], example, lastParts(modules))
	case t.layers != nil && !slices.ContainsFunc(named, t.inLayers):
		return fmt.Errorf("%s.layers_to_transform: %v has no module of target_modules %q; the model's layers are 0 to %d",
			t.key, t.layers, t.include.names, n-1)
	}

	return fmt.Errorf(
		"%s.target_modules %q selects no module of %q; exclude_modules, modules_to_save and a classifier's head are never targets",
		t.key, t.include.names, lastParts(modules))
}

// layersOf returns an example of a module path for error messages, and the number of layers. The example is from the
// last layer, if the paths have layer numbers.
func layersOf(modules []string) (path string, n int) {
	path = modules[0]
	for _, m := range modules {
		if i, ok := layerIn(m); ok && i >= n {
			path = m
			n = i + 1
		}
	}
	return path, n
}

// lastParts returns the distinct last components of the paths, sorted.
func lastParts(paths []string) []string {
	last := map[string]bool{}
	for _, path := range paths {
		last[path[strings.LastIndex(path, ".")+1:]] = true
	}
	return slices.Sorted(maps.Keys(last))
}

// byDistance sorts names by their similarity to name, the nearest first.
func byDistance(name string, names []string) []string {
	last := name[strings.LastIndex(name, ".")+1:]
	slices.SortStableFunc(names, func(a, b string) int {
		return levenshtein.ComputeDistance(last, a) - levenshtein.ComputeDistance(last, b)
	})
	return names
}

// patterns assign values to modules. A pattern is a regular expression (in Python's syntax) that must match a
// module's whole path, or a suffix of it that follows a dot.
type patterns[T any] []pattern[T]

type pattern[T any] struct {
	name       string // the pattern as written in the recipe
	expression *expression
	value      T
}

// newPatterns parses rank_pattern or alpha_pattern. If several patterns match a module, the first in alphabetical
// order applies, as in PEFT's files.
func newPatterns[T any](key string, table map[string]T) (patterns[T], error) {
	var all patterns[T]
	tooSlow := new(atomic.Bool)
	for _, name := range slices.Sorted(maps.Keys(table)) {
		e, err := compile(key, `^(?:.*\.)?(?:`+name+`)$`, tooSlow)
		if err != nil {
			return nil, err
		}
		all = append(all, pattern[T]{name: name, expression: e, value: table[name]})
	}
	return all, nil
}

// valueFor returns the value of the first pattern that matches a module, or defaultValue if none does.
func (p patterns[T]) valueFor(path string, defaultValue T) T {
	for _, q := range p {
		if q.expression.matches(path) {
			return q.value
		}
	}
	return defaultValue
}

// check returns an error if a pattern matches no target module. changed lists the targets' paths.
func (p patterns[T]) check(changed []string) error {
	for _, q := range p {
		if slices.ContainsFunc(changed, q.expression.matches) {
			continue
		}

		if err := p.err(); err != nil {
			return err
		}

		example, _ := layersOf(changed)
		return fmt.Errorf("%s: %q matches no target module such as %q; their paths end in %q",
			q.expression.key, q.name, example, byDistance(q.name, lastParts(changed)))
	}
	return nil
}

// err returns an error if matching has timed out. Asking the first pattern is enough, because all share one timeout flag.
func (p patterns[T]) err() error {
	if len(p) == 0 {
		return nil
	}
	return p[0].expression.err()
}
