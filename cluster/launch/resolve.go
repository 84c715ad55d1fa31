package launch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"carillon/checkpoint"
	"carillon/data"
	"carillon/job"
	"carillon/model"
	"carillon/model/export"
	"carillon/model/infer"
	"carillon/objstore"
	"carillon/objstore/open"
)

// resolve fills in what the recipe leaves to the data: the task and the classes. A resumed
// job has them in its checkpoint and does not read its data again.
func (r *run) resolve(ctx context.Context) error {
	if r.Resume {
		saved, err := r.savedSpec(ctx)
		if err == nil {
			r.Spec, r.resumed = r.Spec.WithResolved(saved), true
			return r.readChatTemplate(saved)
		}
		if !errors.Is(err, objstore.ErrNotExist) {
			return err
		}
	}
	var err error
	r.Spec, r.loaded, err = resolveSpec(ctx, r.Spec, data.Progress(r.View.Progress))
	if chosen := r.Spec.Chosen(); err == nil && chosen != "" {
		r.View.Note("settings for this data and model: " + chosen)
	}
	return err
}

// readChatTemplate replaces the name of a template's file by its text, which is what a saved job has.
func (r *run) readChatTemplate(saved job.Spec) (err error) {
	if name := r.Spec.ChatTemplate; name != saved.ChatTemplate && strings.HasSuffix(name, ".jinja") {
		r.Spec.ChatTemplate, err = data.TemplateText(name)
	}
	return err
}

// resolveSpec reads only the first rows of the data, unless there are classes to count or system messages to
// compare, or the recipe leaves settings open that follow from all rows.
// The returned corpus is nil if not all data was loaded.
func resolveSpec(ctx context.Context, spec job.Spec, progress data.Progress) (job.Spec, *data.Corpus, error) {
	encoderDecoder, err := model.EncoderDecoder(spec.BaseModel)
	if err != nil {
		return spec, nil, err
	}
	if spec, err = export.InheritSection(spec); err != nil {
		return spec, nil, err
	}
	if spec.Open.NeedsData() {
		loaded, spec, err := infer.ReadData(ctx, spec, progress)
		return spec, loaded, err
	}
	guessed, err := data.Guess(ctx, spec, encoderDecoder)
	if err != nil {
		return spec, nil, err
	}
	if guessed.TaskType != job.SeqCls && guessed.Input.System == "" {
		_, width := model.Shape(spec.BaseModel)
		return guessed.Choose(job.Facts{Width: width}), nil, nil
	}
	loaded, spec, err := infer.ReadData(ctx, spec, progress)
	return spec, loaded, err
}

// savedSpec returns the spec of the newest checkpoint in the store.
func (r *run) savedSpec(ctx context.Context) (job.Spec, error) {
	store, err := open.Interactive(ctx, r.storeAddr)
	if err != nil {
		return job.Spec{}, err
	}
	m, err := newestManifest(ctx, store, r.Job)
	if err != nil {
		return job.Spec{}, err
	}
	return job.DecodeSpec(m.Spec)
}

// newestManifest returns the newest manifest that can be read. All manifests of a job have the
// same spec and hashes.
func newestManifest(ctx context.Context, store objstore.Store, id job.ID) (checkpoint.Manifest, error) {
	m, err := checkpoint.Latest(ctx, store, id)
	if errors.Is(err, checkpoint.ErrDamaged) {
		if all, _ := checkpoint.List(ctx, store, id); len(all) > 0 {
			return all[len(all)-1], nil
		}
		return m, fmt.Errorf("no checkpoint of job %s can be read, so it cannot be resumed; start it under another name or in another store: %w", id, err)
	}
	return m, err
}
