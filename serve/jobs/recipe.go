package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon"
	"carillon/job"
	"carillon/run"
	"carillon/serve/httperr"
	"carillon/serve/models"
)

// Request asks for a job (https://platform.openai.com/docs/api-reference/fine-tuning/create).
type Request struct {
	Model           string            `json:"model"`
	TrainingFile    string            `json:"training_file"`
	ValidationFile  string            `json:"validation_file,omitempty"`
	Suffix          string            `json:"suffix,omitempty"`
	Seed            *uint64           `json:"seed,omitempty"`
	Metadata        map[string]string `json:"metadata,omitempty"`
	Method          *Method           `json:"method,omitempty"`
	Hyperparameters *Hyperparameters  `json:"hyperparameters,omitempty"` // their deprecated location

	// Carillon has further keys of a recipe. Its key dataset has the keys of both files, such as input and output.
	Carillon map[string]json.RawMessage `json:"carillon,omitempty"`
}

// Method is OpenAI's kind of training. Only supervised is known.
type Method struct {
	Type       string `json:"type"`
	Supervised struct {
		Hyperparameters *Hyperparameters `json:"hyperparameters,omitempty"`
	} `json:"supervised"`
}

// Hyperparameters are OpenAI's settings.
type Hyperparameters struct {
	Epochs     Auto `json:"n_epochs"`
	BatchSize  Auto `json:"batch_size"`               // examples of a step
	Multiplier Auto `json:"learning_rate_multiplier"` // of the rate that would be chosen
}

// Auto is a positive number, or 0 for "auto".
type Auto float64

// UnmarshalJSON implements json.Unmarshaler.
func (a *Auto) UnmarshalJSON(text []byte) error {
	if string(text) == `"auto"` || string(text) == "null" {
		return nil
	}
	if err := json.Unmarshal(text, (*float64)(a)); err != nil || *a <= 0 {
		return httperr.Invalid("hyperparameters", `%.40s; expected "auto", or a number above 0`, text)
	}
	return nil
}

// MarshalJSON implements json.Marshaler.
func (a Auto) MarshalJSON() ([]byte, error) {
	if a == 0 {
		return []byte(`"auto"`), nil
	}
	return json.Marshal(float64(a))
}

// Asked returns a request's hyperparameters, wherever it has them.
func (r Request) Asked() Hyperparameters {
	if r.Method != nil && r.Method.Supervised.Hyperparameters != nil {
		return *r.Method.Supervised.Hyperparameters
	}
	return *cmp.Or(r.Hyperparameters, &Hyperparameters{})
}

// The limits of a request.
const (
	maxBatchSize = 1 << 16
	maxLanes     = 8 // for a batch_size: the most that a recipe gets by default
	maxNodes     = 8 // processes on the server's machine
	maxMetadata  = 16
)

var suffixPattern = regexp.MustCompile(`^[\w.-]{0,64}$`)

func (r Request) check() error {
	switch batch := r.Asked().BatchSize; {
	case r.Method != nil && r.Method.Type != "supervised":
		return httperr.Invalid("method", "type %q; expected supervised", r.Method.Type)
	case r.Method != nil && r.Method.Supervised.Hyperparameters != nil && r.Hyperparameters != nil:
		return httperr.Invalid("hyperparameters", "they are also set in method; set them in one place only")
	case batch != Auto(int(batch)) || batch > maxBatchSize:
		return httperr.Invalid("batch_size", "%v; expected an integer up to %d", batch, maxBatchSize)
	case !suffixPattern.MatchString(r.Suffix):
		return httperr.Invalid("suffix", "%.80q; expected at most 64 letters, digits and _ . -", r.Suffix)
	case len(r.Metadata) > maxMetadata:
		return httperr.Invalid("metadata", "%d keys; expected at most %d", len(r.Metadata), maxMetadata)
	}
	return nil
}

// Preview returns what carillon preview would print for a request, with a number of rows.
func (q *Queue) Preview(ctx context.Context, r Request, rows int) (string, error) {
	q.mu.Lock()
	text, err := q.recipeText(r, "preview")
	q.mu.Unlock()
	if err != nil {
		return "", err
	}
	recipe, err := parseRecipe("preview", text)
	if err != nil {
		return "", err
	}
	shown, err := carillon.PreviewInChild(ctx, q.Env, recipe, rows, q.PlanMemory)
	return q.WithoutPaths(shown), err
}

func parseRecipe(id string, text []byte) (carillon.Recipe, error) {
	r, err := job.ParseRecipe("carillon", text) // errors begin with this name
	r.Name = job.ID(id)
	return r, err
}

// recipeText returns the checked recipe of a job, in JSON. q.mu is held.
func (q *Queue) recipeText(r Request, id string) ([]byte, error) {
	keys := map[string]any{"output_dir": q.RunDir(id)}
	if err := r.check(); err != nil {
		return nil, err
	}
	if err := q.setModel(keys, r.Model); err != nil {
		return nil, err
	}
	if err := q.setFiles(keys, r); err != nil {
		return nil, err
	}
	r.setHyperparameters(keys)
	if err := r.setOwnKeys(keys); err != nil {
		return nil, err
	}
	text, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	recipe, err := parseRecipe(id, text)
	if err != nil {
		return nil, httperr.Invalid("carillon", "%s", positions.ReplaceAllString(err.Error(), ""))
	}
	return text, checkReach(recipe.Spec(), keys)
}

// positions matches the places in the errors of a recipe that the client has never seen.
var positions = regexp.MustCompile(`(?m)^carillon(:\d+)*: `)

// setModel sets the model to start from. Of a run with an adapter that is its base, with the adapter.
func (q *Queue) setModel(keys map[string]any, id string) (err error) {
	e, err := q.Models.Find(id)
	if err != nil && strings.Contains(id, checkpointMark) {
		return httperr.Invalid("model", "a checkpoint can be queried, but not fine-tuned: expected the model of a job that has finished")
	} else if err != nil {
		return httperr.Invalid("model", "%v", err)
	}
	keys["base_model"], keys["method"] = e.Path, "lora"
	r, err := carillon.OpenRun(e.Path)
	switch {
	case !run.Is(e.Path):
		return nil
	case err != nil:
	case r.ExportsFullModel():
		keys["base_model"] = r.Export
	default:
		keys["init_from"], keys["method"] = r.Export, r.Method
		keys["base_model"], err = models.BaseOf(e.Path)
	}
	return err
}

// setFiles sets the datasets. q.mu is held.
func (q *Queue) setFiles(keys map[string]any, r Request) error {
	for _, set := range []struct{ key, param, id string }{
		{"datasets", "training_file", r.TrainingFile}, {"test_datasets", "validation_file", r.ValidationFile},
	} {
		if set.id == "" && set.key != "datasets" {
			continue
		}
		f, err := findFile(q.files, set.id)
		if err != nil {
			return httperr.Invalid(set.param, "%v", err)
		}
		var d map[string]any
		if text := r.Carillon["dataset"]; text != nil && (json.Unmarshal(text, &d) != nil || d["path"] != nil) {
			return httperr.Invalid("carillon.dataset", "expected an object with the keys of a dataset, without path")
		}
		own := map[string]any{}
		maps.Copy(own, d)
		own["path"] = q.Path(f)
		keys[set.key] = []any{own}
	}
	return nil
}

func (r Request) setHyperparameters(keys map[string]any) {
	h := r.Asked()
	if r.Seed != nil {
		keys["seed"] = *r.Seed
	}
	if h.Epochs > 0 {
		keys["num_epochs"] = h.Epochs
	}
	for batch, lanes := int(h.BatchSize), 1; lanes <= min(batch, maxLanes); lanes++ {
		if batch%lanes == 0 {
			keys["lanes"], keys["micro_batch_size"] = lanes, batch/lanes
		}
	}
}

// setOwnKeys adds the keys of the object carillon.
func (r Request) setOwnKeys(keys map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(r.Carillon)) {
		if _, isSet := keys[key]; isSet && key != "method" || key == "learning_rate" && r.Asked().Multiplier > 0 {
			return httperr.Invalid("carillon."+key, "the server or another parameter sets it: omit it")
		}
		if key != "dataset" {
			keys[key] = r.Carillon[key]
		}
	}
	return nil
}

// checkReach returns an error if a spec reaches beyond its job: to a path of the server, another model, or too many processes. It looks at
// the parsed recipe, because a key may have several spellings. given has the keys that the server has set.
func checkReach(s job.Spec, given map[string]any) error {
	initFrom, _ := given["init_from"].(string)
	_, hasTest := given["test_datasets"].([]any)
	for _, rule := range []struct {
		key    string
		broken bool
	}{
		{"base_model", s.BaseModel != given["base_model"]},
		{"init_from", s.InitFrom != initFrom},
		{"output_dir", s.OutputDir != given["output_dir"]},
		{"test_datasets", len(s.TestDatasets) > 0 && !hasTest},
		{"store", s.Store != ""},
		{"probes", s.Probes != ""},
		{"swap", s.Swap != "" && !strings.Contains(s.Swap, "\n")},
		{"chat_template", filepath.Ext(s.ChatTemplate) == ".jinja"},
		{"watch", !slices.Contains([]string{"", "none", "general"}, s.Watch)},
	} {
		if rule.broken {
			return httperr.Invalid("carillon."+rule.key, "a request cannot name a path of the server")
		}
	}
	if s.Nodes > maxNodes {
		return httperr.Invalid("carillon.nodes", "%d; expected at most %d", s.Nodes, maxNodes)
	}
	return nil
}

// multiplied returns a plan's recipe with a multiple of its learning rate.
func multiplied(p *carillon.Plan, by Auto) (carillon.Recipe, error) {
	r, err := p.Recipe.With(fmt.Sprintf("learning_rate=%.6g", float64(by)*p.Spec.LearningRate))
	return r.WithWarmup(), err
}
