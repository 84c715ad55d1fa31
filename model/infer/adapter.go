package infer

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon/checkpoint"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/export"
)

// WithAdapter returns the model with the adapter in dir, which must be for this base. name is for messages.
func (b *Base) WithAdapter(name, dir string) (*Model, error) {
	info, tensors, err := export.OpenOn(dir, b.dir)
	if err != nil {
		return nil, err
	}
	if err := b.checkBase(info); err != nil {
		return nil, err
	}
	slot, err := b.slotFor(info.ForSession())
	if err != nil {
		return nil, err
	}
	a := &Model{Base: b, name: name, slot: slot, Input: info.Input}
	a.trainables, err = a.flatten(tensors)
	return a, err
}

// Alone returns the model without an adapter. Without a task it has the task that it was made for. A head that it
// lacks for another task, or for other labels, is random.
func (b *Base) Alone(task tasks.Task, labels []string) (*Model, error) {
	recorded, err := export.ReadTask(b.dir)
	if err != nil {
		return nil, err
	}
	classifier, err := export.ReadPooledClassifier(b.dir)
	if err != nil {
		return nil, err
	}

	settings := model.Settings{Objective: job.Objective{TaskType: cmp.Or(task, recorded), Labels: labels}}
	hasOwnLabels := labels == nil || slices.Equal(labels, classifier.Labels)
	if classifier.TaskType != "" && settings.TaskType == classifier.TaskType && hasOwnLabels {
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

// AtStart returns the model at step 0 of a job with this base: its init_from, or else its method's initial values. It samples at the
// job's temperature.
func (b *Base) AtStart(of model.Settings) (_ *Model, err error) {
	of.BaseModel = b.dir
	if of.Tuning, err = export.InheritSection(of.Tuning, b.dir); err != nil {
		return nil, err
	}

	settings := model.Settings{Objective: job.Objective{TaskType: of.TaskType, Temperature: of.Temperature}}
	if of.InitFrom != "" || job.MethodNamed(of.Method).ChangesOutput {
		settings.Tuning = of.Tuning
		settings.Seed = of.Seed
		settings.BaseModel = b.dir
	}

	a := &Model{Base: b, name: BaseName}
	if a.slot, err = b.slotFor(settings); err != nil {
		return nil, err
	}
	if of.InitFrom == "" {
		return a, nil
	}

	hash, err := b.model.Hash()
	if err != nil {
		return nil, err
	}
	if _, err := export.LoadInitWeights(of, hash, a.params()); err != nil { // it must still be the same adapter
		return nil, err
	}

	_, tensors, err := export.OpenOn(of.InitFrom, b.dir)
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

// checkBase returns an error if an adapter is for another base model, according to the
// hash that it has of its base, else to the hash of the directory that it names. If it
// has neither, checkBase returns nil: the tensors' shapes are checked later.
func (b *Base) checkBase(info export.AdapterInfo) error {
	if info.BaseSHA256 != "" {
		ours, err := b.model.Hash()
		if err != nil {
			return err
		}
		return info.CheckBase(b.dir, ours)
	}
	if err := info.CheckBase(b.dir, [32]byte{}); err != nil {
		return err
	}
	theirConfig, err := os.Stat(filepath.Join(info.Base, "config.json"))
	ourConfig, _ := os.Stat(filepath.Join(b.dir, "config.json"))
	if err != nil || info.Base == "" || os.SameFile(ourConfig, theirConfig) {
		return nil
	}
	hash, err := model.HashDir(info.Base, model.Options{})
	if err != nil {
		return err
	}
	ours, err := b.model.Hash()
	if err == nil && hash != ours {
		err = fmt.Errorf("it is for the base model %s with hash %.6x…, and %s has %.6x…", info.Base, hash, b.dir, ours)
	}
	return err
}

// flatten copies tensors into the session's flat order.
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
