package infer

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon/checkpoint"
	"carillon/export"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

// WithAdapter returns the model with the adapter in dir, which must have been trained on this base model. name
// identifies the adapter in messages.
func (b *Base) WithAdapter(name, dir string) (*Model, error) {
	info, tensors, err := export.OpenOn(dir, b.dir)
	if err != nil {
		return nil, err
	}

	// Hashing the base model takes about as long as loading it, so do both at once. A wrong base model is reported
	// first, because it explains why the session cannot be opened.
	checked := make(chan error, 1)
	go func() { checked <- b.checkBase(info) }()

	slot, slotErr := b.slotFor(info.ForSession())
	if err := cmp.Or(<-checked, slotErr); err != nil {
		return nil, err
	}

	a := &Model{Base: b, name: name, slot: slot, Input: info.Input}
	a.trainables, err = a.flatten(tensors)
	return a, err
}

// Alone returns the base model without an adapter. An empty task selects the task that the model's directory
// records. If the model has no head for the task and the labels, it gets a randomly initialized head.
func (b *Base) Alone(task tasks.Task, labels []string) (*Model, error) {
	recorded, err := export.ReadTask(b.dir)
	if err != nil {
		return nil, err
	}
	classifier, err := export.ReadPooledClassifier(b.dir)
	if err != nil {
		return nil, err
	}

	settings := model.Settings{TaskType: cmp.Or(task, recorded), Labels: labels}
	hasOwnLabels := labels == nil || slices.Equal(labels, classifier.Labels)
	hasClassifierTask := classifier.TaskType != "" && settings.TaskType == classifier.TaskType
	if hasClassifierTask && hasOwnLabels {
		settings = classifier.ForSession()
	}

	slot, err := b.slotFor(settings)
	if err != nil {
		return nil, err
	}

	input, err := export.ReadInputFormat(b.dir)
	input.Embeddings = settings.Input.Embeddings
	return &Model{Base: b, name: BaseName, slot: slot, Input: input}, err
}

// AtStart returns the model as it is at step 0 of the job with the given settings. Its trainable parameters come
// from the job's init_from adapter if there is one, and otherwise are the method's initial values. The model
// samples at the job's temperature.
func (b *Base) AtStart(training model.Settings) (_ *Model, err error) {
	training.BaseModel = b.dir
	if training.Tuning, err = export.InheritSection(training.Tuning, b.dir); err != nil {
		return nil, err
	}

	settings := model.Settings{TaskType: training.TaskType, Temperature: training.Temperature}
	if training.InitFrom != "" || job.MethodNamed(training.Method).ChangesOutput {
		settings.Tuning = training.Tuning
		settings.Seed = training.Seed
		settings.BaseModel = b.dir
	}

	a := &Model{Base: b, name: BaseName}
	if a.slot, err = b.slotFor(settings); err != nil {
		return nil, err
	}
	if training.InitFrom == "" {
		return a, nil
	}

	hash, err := b.model.Hash()
	if err != nil {
		return nil, err
	}

	// Check that init_from is still the adapter that the job started from.
	if _, err := export.LoadInitWeights(training, hash, a.params()); err != nil {
		return nil, err
	}

	_, tensors, err := export.OpenOn(training.InitFrom, b.dir)
	if err != nil {
		return nil, err
	}
	a.trainables, err = a.flatten(tensors)

	return a, err
}

func (a *Model) params() (all []checkpoint.Param) {
	for _, p := range a.session().Params() {
		all = append(all, checkpoint.Param{Name: p.Name, Shape: p.Shape})
	}
	return all
}

// checkBase returns an error if an adapter was trained on a different base model. If the adapter records the hash
// of its base model, that hash must be b's. Otherwise, if the adapter names a local directory as its base model,
// that directory must have b's hash. For any other adapter, no hashes are compared.
func (b *Base) checkBase(info export.AdapterInfo) error {
	if info.BaseSHA256 != "" {
		ours, err := b.model.Hash()
		if err != nil {
			return err
		}
		return info.CheckBase(b.dir, ours)
	}

	// The adapter records no hash, so CheckBase ignores the one passed here, and runs only its other checks.
	if err := info.CheckBase(b.dir, [32]byte{}); err != nil {
		return err
	}

	theirConfig, err := os.Stat(filepath.Join(info.Base, "config.json"))
	namesDirectory := err == nil && info.Base != ""
	ourConfig, _ := os.Stat(filepath.Join(b.dir, "config.json"))
	if !namesDirectory || os.SameFile(ourConfig, theirConfig) {
		return nil
	}

	theirs, err := model.HashDir(info.Base, model.Options{})
	if err != nil {
		return err
	}

	ours, err := b.model.Hash()
	if err != nil {
		return err
	}

	if theirs != ours {
		return fmt.Errorf("it is for the base model %s with hash %.6x…, and %s has %.6x…", info.Base, theirs, b.dir, ours)
	}
	return nil
}

// flatten concatenates tensors into one vector, in the order of the session's trainable parameters.
func (a *Model) flatten(tensors []safetensors.Tensor) ([]float32, error) {
	offsets := map[string]int{}
	for _, p := range a.session().Params() {
		offsets[p.Name] = p.Offset
	}

	if err := export.CheckFit(tensors, a.params()); err != nil {
		return nil, fmt.Errorf("the tensors do not fit %s: %w", a.dir, err)
	}

	flat := make([]float32, a.session().Size())
	for _, t := range tensors {
		copy(flat[offsets[t.Name]:], t.Data)
	}
	return flat, nil
}
