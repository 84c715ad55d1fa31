package page

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/data/guess"
	"carillon/launch/isolate"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
)

// requestOf translates the form for a new job into an API request. Model and TrainingFile are set even if it
// returns an error, so that the caller can still preview the file.
func requestOf(form url.Values) (jobs.Request, error) {
	r := jobs.Request{Model: form.Get("model"), TrainingFile: form.Get("file")}
	keys, err := parseKeys(form.Get("keys"))
	if err != nil {
		return r, err
	}

	h := &jobs.Hyperparameters{}
	if h.Epochs, err = parseNumber(form, "epochs"); err != nil {
		return r, err
	}
	if h.BatchSize, err = parseNumber(form, "batch size"); err != nil {
		return r, err
	}
	rate, err := parseNumber(form, "learning rate")
	if err != nil {
		return r, err
	}

	if rate > 0 {
		keys["learning_rate"] = rate
	}
	if method := form.Get("method"); method != "" {
		keys["method"] = method
	}

	typedDataset, _ := keys["dataset"].(map[string]any) // the dataset's keys in the field "more settings"
	if typedDataset["type"] == nil {
		if err := checkRoles(form); err != nil {
			return r, err
		}
	}

	dataset := withRoles(typedDataset, form)
	applyFixes(form["fix"], keys, dataset)
	if len(dataset) > 0 {
		keys["dataset"] = dataset
	}

	text, err := json.Marshal(keys)
	if err != nil {
		return r, httperr.Invalid("more settings", "%v", err)
	}

	r.Suffix = form.Get("name")
	r.ValidationFile = form.Get("validation")
	r.Hyperparameters = h
	err = json.Unmarshal(text, &r.Carillon)
	return r, err
}

// applyFixes applies the suggested fixes that the user has clicked on. Each fix has the form key=value, where the
// value is JSON or plain text. Recipe keys with the prefix "datasets.0." go into dataset, and all others into keys.
func applyFixes(fixes []string, keys, dataset map[string]any) {
	for _, fix := range fixes {
		key, text, _ := strings.Cut(fix, "=")
		var value any
		if json.Unmarshal([]byte(text), &value) != nil {
			value = text
		}

		if datasetKey, ok := strings.CutPrefix(key, "datasets.0."); ok {
			dataset[datasetKey] = value
		} else {
			keys[key] = value
		}
	}
}

// parseNumber returns the positive number in a field of the form, or 0 if the field is empty.
func parseNumber(form url.Values, name string) (jobs.Auto, error) {
	field := strings.ReplaceAll(name, " ", "_")
	text := strings.TrimSpace(form.Get(field))
	if text == "" {
		return 0, nil
	}

	x, err := strconv.ParseFloat(text, 64)
	isPositive := err == nil && x > 0 && !math.IsInf(x, 0)
	if !isPositive {
		return 0, httperr.Invalid(name, "%.40q; expected a number above 0", text)
	}
	return jobs.Auto(x), nil
}

// parseKeys parses the recipe keys that the user has typed as YAML. It rejects YAML aliases, with which a small
// text can expand to gigabytes (the "billion laughs" attack).
func parseKeys(text string) (keys map[string]any, err error) {
	if len(text) > jobs.MaxKeysSize {
		return nil, httperr.Invalid("more settings", "%d bytes; expected at most %d", len(text), jobs.MaxKeysSize)
	}
	text = cmp.Or(strings.TrimSpace(text), "{}")
	malformed := httperr.Invalid("more settings", "expected one key per line, such as weight_decay: 0.01")

	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return nil, malformed
	}
	if hasAlias(&document) {
		return nil, httperr.Invalid("more settings", "an alias such as *name is not allowed: write the value itself")
	}

	if document.Decode(&keys) != nil || keys == nil {
		return nil, malformed
	}
	return keys, nil
}

func hasAlias(n *yaml.Node) bool {
	return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, hasAlias)
}

// choseRoles reports whether the user has changed the role of any dataset column: input, output or not used. It
// compares the submitted roles with the guessed ones, which the form carries in a hidden field.
func choseRoles(form url.Values) bool {
	return len(form["role"]) == len(form["column"]) && strings.Join(form["role"], ",") != form.Get("guessed")
}

// checkRoles returns an error if the user has deselected all input columns or all output columns. The recipe would
// then name no column for that role, so the job would guess one, and silently undo the user's choice.
func checkRoles(form url.Values) error {
	if !choseRoles(form) {
		return nil
	}

	guessed := strings.Split(form.Get("guessed"), ",")
	isDropped := func(role guess.Role) bool {
		return slices.Contains(guessed, string(role)) && !slices.Contains(form["role"], string(role))
	}

	if isDropped(guess.Input) {
		return httperr.Invalid("columns", "choose one that the model reads")
	}
	if isDropped(guess.Output) {
		return httperr.Invalid("columns", "choose one that the model predicts")
	}
	return nil
}

// withRoles returns a copy of a dataset's recipe keys, with "input" and "output" set to the columns that the user
// has chosen.
func withRoles(keys map[string]any, form url.Values) map[string]any {
	dataset := map[string]any{}
	maps.Copy(dataset, keys)
	if !choseRoles(form) {
		return dataset
	}

	byRole := map[guess.Role][]string{}
	for i, name := range form["column"] {
		role := guess.Role(form["role"][i])
		byRole[role] = append(byRole[role], name)
	}

	if names := byRole[guess.Input]; names != nil {
		dataset["input"] = names
	}
	if names := byRole[guess.Output]; names != nil {
		dataset["output"] = strings.Join(names, ",")
	}
	return dataset
}

// column is a column of the uploaded file, as the form shows it.
type column struct {
	Name string
	Role guess.Role
}

// columnsOf returns the file's columns with the roles that the user has chosen. If the user has changed no role, it
// returns the roles that the preview has guessed. It then also stores them in the form's hidden field "guessed", so
// that choseRoles can detect a change when the form is submitted.
func columnsOf(form url.Values, p isolate.Preview) (all []column) {
	if choseRoles(form) && slices.Equal(form["column"], p.Columns) {
		for i, name := range p.Columns {
			all = append(all, column{Name: name, Role: guess.Role(form["role"][i])})
		}
		return all
	}

	var guessed []string
	for _, name := range p.Columns {
		role := p.Roles[name]
		if role != guess.Input && role != guess.Output {
			role = guess.NotUsed
		}

		all = append(all, column{Name: name, Role: role})
		guessed = append(guessed, string(role))
	}

	form.Set("guessed", strings.Join(guessed, ","))
	return all
}

// fixesOf turns the recipe changes that an error suggests, each of the form key=value, into links. A link opens the
// same form again, with its change applied.
func fixesOf(form url.Values, changes []string) (all []figure) {
	for _, change := range changes {
		fixed := maps.Clone(form)
		fixed["fix"] = append(slices.Clip(form["fix"]), change)

		name := strings.Replace(strings.TrimPrefix(change, "datasets.0."), "=", ": ", 1)
		all = append(all, figure{Name: name, Value: "new?" + fixed.Encode()})
	}
	return all
}
