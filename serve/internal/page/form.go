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

	"carillon"
	"carillon/internal/data/guess"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
)

// requestOf returns what a client of the API would send for a form. With an error it has at least the model and the file.
func requestOf(form url.Values) (jobs.Request, error) {
	r := jobs.Request{Model: form.Get("model"), TrainingFile: form.Get("file")}
	keys, err := parseKeys(form.Get("keys"))
	if err != nil {
		return r, err
	}
	h := &jobs.Hyperparameters{}
	var rate jobs.Auto
	for name, to := range map[string]*jobs.Auto{"epochs": &h.Epochs, "batch size": &h.BatchSize, "learning rate": &rate} {
		if text := strings.TrimSpace(form.Get(strings.ReplaceAll(name, " ", "_"))); text != "" {
			x, err := strconv.ParseFloat(text, 64)
			if err != nil || !(x > 0) || math.IsInf(x, 0) {
				return r, httperr.Invalid(name, "%.40q; expected a number above 0", text)
			}
			*to = jobs.Auto(x)
		}
	}
	if rate > 0 {
		keys["learning_rate"] = rate
	}
	if method := form.Get("method"); method != "" {
		keys["method"] = method
	}
	dataset, _ := keys["dataset"].(map[string]any)
	if err := checkRoles(form); err != nil && dataset["type"] == nil {
		return r, err
	}
	dataset = withRoles(dataset, form)
	for _, change := range form["fix"] {
		key, text, _ := strings.Cut(change, "=")
		var value any
		if json.Unmarshal([]byte(text), &value) != nil {
			value = text
		}
		if key, ok := strings.CutPrefix(key, "datasets.0."); ok {
			dataset[key] = value
		} else {
			keys[key] = value
		}
	}
	if len(dataset) > 0 {
		keys["dataset"] = dataset
	}
	text, err := json.Marshal(keys)
	if err != nil {
		return r, httperr.Invalid("more settings", "%v", err)
	}
	r.Suffix, r.ValidationFile = form.Get("name"), form.Get("validation")
	r.Hyperparameters = h
	return r, json.Unmarshal(text, &r.Carillon)
}

// parseKeys reads recipe keys. It refuses aliases, with which a small text can stand for gigabytes.
func parseKeys(text string) (keys map[string]any, err error) {
	var document yaml.Node
	switch {
	case len(text) > jobs.MaxKeysSize:
		return nil, httperr.Invalid("more settings", "%d bytes; expected at most %d", len(text), jobs.MaxKeysSize)
	case yaml.Unmarshal([]byte(cmp.Or(strings.TrimSpace(text), "{}")), &document) != nil:
	case hasAlias(&document):
		return nil, httperr.Invalid("more settings", "an alias such as *name is not allowed: write the value itself")
	case document.Decode(&keys) == nil && keys != nil:
		return keys, nil
	}
	return nil, httperr.Invalid("more settings", "expected one key per line, such as weight_decay: 0.01")
}

func hasAlias(n *yaml.Node) bool {
	return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, hasAlias)
}

// choseRoles reports whether the user has changed the role of a column. The form has the guessed roles in a hidden field.
func choseRoles(form url.Values) bool {
	return len(form["role"]) == len(form["column"]) && strings.Join(form["role"], ",") != form.Get("guessed")
}

// checkRoles refuses a choice that leaves no input or no output, for the job would guess that column again.
func checkRoles(form url.Values) error {
	guessed := strings.Split(form.Get("guessed"), ",")
	for _, need := range [][2]string{{string(guess.Input), "reads"}, {string(guess.Output), "predicts"}} {
		if choseRoles(form) && slices.Contains(guessed, need[0]) && !slices.Contains(form["role"], need[0]) {
			return httperr.Invalid("columns", "choose one that the model %s", need[1])
		}
	}
	return nil
}

// withRoles returns the keys of a dataset, with the columns that the user has chosen.
func withRoles(keys map[string]any, form url.Values) map[string]any {
	dataset := map[string]any{}
	byRole := map[guess.Role][]string{}
	maps.Copy(dataset, keys)
	for i := 0; choseRoles(form) && i < len(form["role"]); i++ {
		role := guess.Role(form["role"][i])
		byRole[role] = append(byRole[role], form["column"][i])
	}
	if names := byRole[guess.Input]; names != nil {
		dataset["input"] = names
	}
	if names := byRole[guess.Output]; names != nil {
		dataset["output"] = strings.Join(names, ",")
	}
	return dataset
}

// column is a column of the form's table.
type column struct {
	Name string
	Role guess.Role
}

// columnsOf returns the columns with the user's roles, or else with the guessed ones, which it notes in the form.
func columnsOf(form url.Values, p carillon.Preview) (all []column) {
	chosen := choseRoles(form) && slices.Equal(form["column"], p.Columns)
	var guessed []string
	for i, name := range p.Columns {
		role := p.Roles[name]
		if chosen {
			role = guess.Role(form["role"][i])
		} else if role != guess.Input && role != guess.Output {
			role = guess.NotUsed
		}
		all = append(all, column{Name: name, Role: role})
		guessed = append(guessed, string(role))
	}
	if !chosen {
		form.Set("guessed", strings.Join(guessed, ","))
	}
	return all
}

// fixesOf returns a link for each change that fixes an error: the form, with that change.
func fixesOf(form url.Values, changes []string) (all []figure) {
	for _, change := range changes {
		with := maps.Clone(form)
		with["fix"] = append(slices.Clip(form["fix"]), change)
		all = append(all, figure{Name: strings.Replace(strings.TrimPrefix(change, "datasets.0."), "=", ": ", 1), Value: "new?" + with.Encode()})
	}
	return all
}
