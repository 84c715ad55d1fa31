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
	"carillon/serve/internal/models"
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
	Hyperparameters *Hyperparameters  `json:"hyperparameters,omitempty"` // deprecated by OpenAI in favor of Method

	// Carillon is an extension of OpenAI's API that holds further recipe keys. Its entry "dataset" holds dataset keys,
	// such as "input" and "output", which apply to both the training file and the validation file.
	Carillon map[string]json.RawMessage `json:"carillon,omitempty"`
}

// Hyperparameters are OpenAI's settings.
type Hyperparameters struct {
	Epochs     Auto `json:"n_epochs"`
	BatchSize  Auto `json:"batch_size"`               // examples per step
	Multiplier Auto `json:"learning_rate_multiplier"` // a factor for the default learning rate
	Beta       Auto `json:"beta,omitempty"`
}

// Auto is a positive number, or 0 for "auto".
type Auto float64

// UnmarshalJSON implements json.Unmarshaler.
func (a *Auto) UnmarshalJSON(text []byte) error {
	if string(text) == `"auto"` || string(text) == "null" {
		return nil
	}

	err := json.Unmarshal(text, (*float64)(a))
	isPositive := err == nil && *a > 0
	if !isPositive {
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

// Asked returns the hyperparameters in the request's method, or else those at its top level.
func (r Request) Asked() Hyperparameters {
	return *cmp.Or(r.Method.section().Hyperparameters, r.Hyperparameters, &Hyperparameters{})
}

// The limits of a request.
const (
	maxBatchSize = 1 << 16
	MaxKeysSize  = 64 << 10 // bytes of recipe keys, in Request.Carillon or in the web UI's form

	// The metadata has the same limits as at OpenAI.
	maxMetadata      = 16
	maxMetadataKey   = 64
	maxMetadataValue = 512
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

	text, _ := json.Marshal(r.Carillon) // A value that was decoded from JSON always encodes.
	if len(text) > MaxKeysSize {
		return httperr.Invalid("carillon", "%d bytes; expected at most %d", len(text), MaxKeysSize)
	}
	return nil
}

func parseRecipe(id string, text []byte) (carillon.Recipe, error) {
	// The parser prefixes its errors with a file name. Pass "carillon", the request parameter that holds recipe keys.
	r, err := recipe.Parse("carillon", text)
	r.Name = job.ID(id)
	return r, err
}

// recipeText returns the checked recipe of a job, in JSON.
func (q *Queue) recipeText(r Request, id string) ([]byte, error) {
	if err := r.check(); err != nil {
		return nil, err
	}

	keys := map[string]any{"output_dir": q.config.RunDir(id)}
	if err := r.setModel(keys, q.config.Models); err != nil {
		return nil, err
	}
	if err := r.setFiles(keys, q.files); err != nil {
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

	if parsed.Spec().RunsPrograms() && !q.config.Env.AllowPrograms {
		return nil, httperr.Invalid("carillon.graders", "%v; expected built-in graders", grader.ErrNotAllowed)
	}
	return text, r.checkRemoteKeys(parsed.Spec())
}

// positions matches the line and column in a recipe's errors. They are of no use to the client, who never sees the recipe.
var positions = regexp.MustCompile(`(?m)^carillon(:\d+)*: `)

// setModel sets the model to start from. If that model is a run with an adapter, the job continues to train the
// adapter on the run's base model.
func (r Request) setModel(keys map[string]any, catalog *models.Catalog) error {
	e, err := catalog.Find(r.Model)
	if err != nil && strings.Contains(r.Model, checkpointMark) {
		return httperr.Invalid("model", "a checkpoint can be queried, but not fine-tuned: expected the model of a job that has finished")
	}
	if err != nil {
		return httperr.Invalid("model", "%v", err)
	}

	keys["base_model"] = e.Path
	keys["method"] = "lora"
	if !run.Is(e.Path) {
		return nil
	}

	earlier, err := carillon.OpenRun(e.Path)
	if err != nil {
		return err
	}
	if earlier.ExportsFullModel() {
		keys["base_model"] = earlier.Export
		return nil
	}

	keys["init_from"] = earlier.Export
	keys["method"] = earlier.Method
	keys["base_model"], err = models.BaseOf(e.Path)
	return err
}

// setFiles sets the training set, and the validation set if the request has one.
func (r Request) setFiles(keys map[string]any, files *FileStore) error {
	training, err := r.datasetOf(files, "training_file", r.TrainingFile)
	if err != nil {
		return err
	}
	keys["datasets"] = []any{training}

	if r.ValidationFile != "" {
		validation, err := r.datasetOf(files, "validation_file", r.ValidationFile)
		if err != nil {
			return err
		}
		keys["test_datasets"] = []any{validation}
	}
	return nil
}

// datasetOf returns the dataset keys for an uploaded file. param names the request's parameter in errors.
func (r Request) datasetOf(files *FileStore, param, id string) (map[string]any, error) {
	f, err := files.Get(id)
	if err != nil {
		return nil, httperr.Invalid(param, "%v", err)
	}

	var asked map[string]any
	if text := r.Carillon["dataset"]; text != nil {
		err := json.Unmarshal(text, &asked)
		isValid := err == nil && asked["path"] == nil
		if !isValid {
			return nil, httperr.Invalid("carillon.dataset", "expected an object with the keys of a dataset, without path")
		}
	}

	dataset := map[string]any{}
	maps.Copy(dataset, asked)
	dataset["path"] = files.path(f)
	return dataset, nil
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

// setOwnKeys adds the recipe keys in r.Carillon. They may override "method", but no other key that is already set.
func (r Request) setOwnKeys(keys map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(r.Carillon)) {
		_, isSet := keys[key]
		replacesKey := isSet && key != "method"
		setsRateTwice := key == "learning_rate" && r.Asked().Multiplier > 0
		if replacesKey || setsRateTwice {
			return httperr.Invalid("carillon."+key, "the server or another parameter sets it: omit it")
		}

		if key != "dataset" {
			keys[key] = r.Carillon[key]
		}
	}
	return nil
}

// checkRemoteKeys returns an error if the request sets a recipe key that is forbidden for remote clients. spec is the
// job's whole recipe, including the keys that the server has set.
func (r Request) checkRemoteKeys(spec job.Spec) error {
	// Find out which keys the client has set. A key may have aliases, so let the recipe parser give the canonical names.
	// Ignore its error, because the client's keys alone are not a complete recipe.
	text, _ := json.Marshal(r.Carillon)
	clientRecipe, _ := recipe.Parse("carillon", text)
	written := clientRecipe.Written()

	var dataset map[string]any
	_ = json.Unmarshal(r.Carillon["dataset"], &dataset) // setFiles has checked the object.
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
