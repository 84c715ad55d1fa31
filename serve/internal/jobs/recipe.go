package jobs

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"carillon"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objectives/grader"
	"carillon/run"
	"carillon/serve/internal/httperr"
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

// Hyperparameters are OpenAI's settings.
type Hyperparameters struct {
	Epochs     Auto `json:"n_epochs"`
	BatchSize  Auto `json:"batch_size"`               // examples of a step
	Multiplier Auto `json:"learning_rate_multiplier"` // of the rate that would be chosen
	Beta       Auto `json:"beta,omitempty"`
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
	return *cmp.Or(r.Method.section().Hyperparameters, r.Hyperparameters, &Hyperparameters{})
}

// The limits of a request.
const (
	maxBatchSize = 1 << 16
	MaxKeysSize  = 64 << 10 // bytes of the object carillon, or of a form's YAML

	maxMetadata, maxMetadataKey, maxMetadataValue = 16, 64, 512 // as at OpenAI
)

var suffixPattern = regexp.MustCompile(`^[\w.-]{0,64}$`)

func (r Request) check() error {
	switch batch := r.Asked().BatchSize; {
	case r.Method.section().Hyperparameters != nil && r.Hyperparameters != nil:
		return httperr.Invalid("hyperparameters", "they are also set in method; set them in one place only")
	case batch != Auto(int(batch)) || batch > maxBatchSize:
		return httperr.Invalid("batch_size", "%v; expected an integer up to %d", batch, maxBatchSize)
	case !suffixPattern.MatchString(r.Suffix):
		return httperr.Invalid("suffix", "%.80q; expected at most 64 letters, digits and _ . -", r.Suffix)
	case len(r.Metadata) > maxMetadata:
		return httperr.Invalid("metadata", "%d keys; expected at most %d", len(r.Metadata), maxMetadata)
	}
	for key, value := range r.Metadata {
		if utf8.RuneCountInString(key) > maxMetadataKey || utf8.RuneCountInString(value) > maxMetadataValue {
			return httperr.Invalid("metadata", "%.80q; expected a key of at most %d characters, and a value of at most %d",
				key, maxMetadataKey, maxMetadataValue)
		}
	}
	if text, _ := json.Marshal(r.Carillon); len(text) > MaxKeysSize { // it was JSON before
		return httperr.Invalid("carillon", "%d bytes; expected at most %d", len(text), MaxKeysSize)
	}
	return nil
}

func parseRecipe(id string, text []byte) (carillon.Recipe, error) {
	r, err := recipe.Parse("carillon", text) // errors begin with this name
	r.Name = job.ID(id)
	return r, err
}

// recipeText returns the checked recipe of a job, in JSON.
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
	if err := r.setMethod(keys); err != nil {
		return nil, err
	}
	if err := r.setOwnKeys(keys); err != nil {
		return nil, err
	}
	text, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	parsed, err := parseRecipe(id, text)
	if err != nil {
		return nil, httperr.Invalid("carillon", "%s", positions.ReplaceAllString(err.Error(), ""))
	}
	if parsed.Spec().RunsPrograms() && !q.Env.AllowPrograms {
		return nil, httperr.Invalid("carillon.graders", "%v; expected built-in graders", grader.ErrNotAllowed)
	}
	return text, r.checkRemoteKeys(parsed.Spec())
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

// setFiles sets the datasets.
func (q *Queue) setFiles(keys map[string]any, r Request) error {
	for _, set := range []struct{ key, param, id string }{
		{"datasets", "training_file", r.TrainingFile}, {"test_datasets", "validation_file", r.ValidationFile},
	} {
		if set.id == "" && set.key != "datasets" {
			continue
		}
		f, err := q.File(set.id)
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
	if h.BatchSize > 0 {
		keys["batch_size"] = int(h.BatchSize)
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

// checkRemoteKeys returns an error if the request sets a key that clients may not. spec is that of the whole recipe.
func (r Request) checkRemoteKeys(spec job.Spec) error {
	var dataset map[string]any
	_ = json.Unmarshal(r.Carillon["dataset"], &dataset) // setFiles has checked it
	text, _ := json.Marshal(r.Carillon)                 // it was JSON before
	own, _ := recipe.Parse("carillon", text)            // it lacks keys, but resolves the other spellings of those that it has
	written := own.Written()
	for key := range dataset {
		written = append(written, "datasets."+key)
	}
	for _, key := range written {
		if reason := recipe.RemoteProblem(key, spec); reason != "" {
			return httperr.Invalid("carillon."+key, "%s", reason)
		}
	}
	return nil
}
