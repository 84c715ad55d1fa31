package export

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"

	"carillon/checkpoint"
	"carillon/internal/hostmemory"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
	"carillon/model"
	"carillon/objstore"
)

// Result describes an export.
type Result struct {
	SHA256 string              // hash of the exported weights, in hex; a run records it as adapter_sha256
	Step   uint64              // steps done in the exported checkpoint
	Newest checkpoint.Manifest // the job's newest checkpoint, which need not be the exported one

	Precision Precision // zero for an adapter, and if the base model left no choice but float32
}

// ErrBaseMoved is wrapped by FromStore's error if the base model is no longer where the spec says. Retry with a baseDir.
var ErrBaseMoved = errors.New("the job's base model has moved")

// Job selects the checkpoint to export. The ID alone is not enough: since the caller last saw the job, another job
// may have reused its name, or an older checkpoint may have been restored. Identity and Step detect these cases.
type Job struct {
	ID job.ID
	// Identity is the expected hash of the job's settings, in hex. If it is empty, any checkpoint is accepted.
	Identity string
	// Step is the step that the newest checkpoint must have reached.
	Step uint64
	// State names the checkpoint to export. If it is empty, the newest checkpoint is exported. The best one is
	// exported instead if the recipe sets load_best_model_at_end, or if the loss has become much worse since.
	State string

	// Locate, if set, replaces the base model's directory by one with its weights (run.Env.Locate). It is called only if the export
	// contains some of them.
	Locate func(ctx context.Context, dirs ...*string) error

	// Progress, if set, receives the name of the current stage and how far it has got. Calls never overlap.
	Progress func(what string, done, total int)
}

// withProgress wraps store so that reading the checkpoint's parameters is reported to j.Progress, in megabytes.
func (j Job) withProgress(store objstore.Store, m checkpoint.Manifest) objstore.Store {
	var mu sync.Mutex // guards read
	read := 0
	total := int(m.Size / 3e6) // The parameters are a third of a checkpoint; the rest is AdamW's two moments.

	return objstore.Counted(store, func(n int) {
		mu.Lock()
		defer mu.Unlock()

		read += n
		if read/1e6 != (read-n)/1e6 {
			j.Progress("export: reading the checkpoint, MB", min(read/1e6, total), total)
		}
	})
}

// check returns an error if a manifest belongs to another job, or is too old
// (cluster/PROTOCOL.md#a-checkpoint-belongs-to-one-job).
func (j Job) check(m checkpoint.Manifest) error {
	if err := m.CheckIdentity(cmp.Or(j.Identity, m.Identity)); err != nil {
		return err
	}
	if m.Step < j.Step {
		return fmt.Errorf("job %s has saved step %d, but its newest checkpoint is now %s: an older one has been restored",
			j.ID, j.Step, m.Name())
	}
	return nil
}

// FromStore exports the checkpoint that want selects to the directory out. The result is a full model or an adapter,
// depending on the job's fine-tuning method. baseDir is the base model's directory, or "" to use the directory in
// the job's spec. The error is objstore.ErrNotExist if the job has saved nothing.
func FromStore(ctx context.Context, store objstore.Store, want Job, out, baseDir string) (Result, error) {
	if want.Progress == nil {
		want.Progress = func(string, int, int) {}
	}

	var selected checkpoint.Manifest
	var weights vector
	defer func() { weights.free() }()

	readSelected := func(newest checkpoint.Manifest) (err error) {
		if err := want.check(newest); err != nil {
			return err
		}
		if selected, err = selectCheckpoint(ctx, store, newest, want.State); err != nil {
			return err
		}

		weights.free()
		weights, err = readTrained(ctx, want.withProgress(store, selected), selected, filepath.Dir(out))
		return err
	}

	newest, err := checkpoint.Load(ctx, store, want.ID, readSelected)
	if err != nil {
		return Result{}, err
	}

	want.Progress("export: writing "+out, 0, 0)
	written, err := want.fromWeights(ctx, selected, weights.values, out, baseDir)
	if err != nil {
		return Result{}, fmt.Errorf("export job %s step %d to %s: %w", want.ID, selected.Step, out, err)
	}

	// Callers load the result next. Free the weights now, or the heap could grow to twice their size before the next
	// garbage collection.
	weights.free()
	debug.FreeOSMemory()

	result := Result{SHA256: written.SHA256, Step: selected.Step, Newest: newest}
	if written.Precision != (Precision{Dtype: "float32"}) {
		result.Precision = written.Precision
	}
	return result, nil
}

// selectCheckpoint returns the named checkpoint. Without a name, it returns the best checkpoint if the job asks for
// that, and otherwise the newest.
func selectCheckpoint(ctx context.Context, store objstore.Store, newest checkpoint.Manifest, name string) (checkpoint.Manifest, error) {
	exportsBest, err := newest.ExportsBest()
	if err != nil {
		return newest, err
	}
	if exportsBest {
		name = cmp.Or(name, newest.BestSoFar.Name)
	}
	if name == "" || name == newest.Name() {
		return newest, nil
	}

	m, err := checkpoint.Find(ctx, store, newest.Job, name)
	if err != nil {
		return m, err
	}
	return m, m.CheckIdentity(newest.Identity)
}

// readTrained returns the trainable parameters in a checkpoint. If they are large, they are kept in a temporary file in dir.
func readTrained(ctx context.Context, store objstore.Store, m checkpoint.Manifest, dir string) (vector, error) {
	if len(m.Params) == 0 {
		return vector{}, fmt.Errorf("manifest: it lists no tensors")
	}

	total := 0
	for _, p := range m.Params {
		total += safetensors.Info{Shape: p.Shape}.Size()
	}

	weights, err := newVector(total, hostmemory.Total()/2, dir)
	if err != nil {
		return weights, err
	}

	_, err = checkpoint.ReadVectors(ctx, store, m, weights.values, nil, nil)
	return weights, err
}

// fromWeights writes a checkpoint's trained weights to the directory out, as a full model or as an adapter.
func (j Job) fromWeights(ctx context.Context, m checkpoint.Manifest, weights []float32, out, baseDir string) (Scaled, error) {
	var spec job.Spec
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return Scaled{}, fmt.Errorf("manifest: spec: %w", err)
	}

	if baseDir == "" {
		if _, err := os.Stat(spec.BaseModel); err != nil {
			return Scaled{}, fmt.Errorf("%w: it is no longer in %s", ErrBaseMoved, spec.BaseModel)
		}
		baseDir = spec.BaseModel
	}

	tensors := tensorsOf(m, weights)
	foldScale(spec.TargetScale, tensors)

	settings, tensors := SettingsOf(spec).withoutPooledHead(tensors)
	settings.Mixed = m.Mixed
	if settings.Method != "full" {
		settings.SaveDtype = "" // The type is chosen as for a merged adapter.
	}

	if settings.Method == "full" && settings.UnfrozenParameters == nil {
		buffers, err := model.NewBuffers(baseDir)
		if err != nil {
			return Scaled{}, err
		}

		// Tensors that are not in the checkpoint (buffers, a vision tower, an unused pooler) are copied from the base model, and experts
		// are stored as they are there.
		needsMerge := len(buffers) > 0 || hasKeptTensors(baseDir) || writerFor(settings.TaskType).bare || model.Traits(baseDir).Experts > 0
		if !needsMerge || settings.ReinitWeights {
			return writeFullModel(out, baseDir, settings, append(tensors, buffers...), shardSize)
		}
		settings.SaveDtype = cmp.Or(settings.SaveDtype, "float32")
	}

	if job.ExportsFullModel(settings.Method, settings.TaskType) {
		if j.Locate != nil {
			if err := j.Locate(ctx, &baseDir); err != nil {
				return Scaled{}, err
			}
		}
		return mergeWeights(out, baseDir, settings, tensors, shardSize, nil)
	}

	info, err := NewAdapterInfo(settings, spec.BaseModel, baseDir)
	if err != nil {
		return Scaled{}, err
	}
	info.BaseSHA256 = m.BaseHash

	sum, err := Adapter(out, info, tensors)
	return Scaled{SHA256: sum}, err
}

// hasKeptTensors reports whether the model in dir has tensors that Carillon does not use but must copy into an
// export, such as a vision tower.
func hasKeptTensors(dir string) bool {
	traits := model.Traits(dir)
	files, err := safetensors.OpenDir(dir)
	if err != nil {
		// The base model's weights are unavailable. A text model can be exported without them, but a multimodal model
		// needs them for its vision tower.
		return traits.Multimodal
	}
	defer files.Close()
	return keptTensors(files, traits) != nil
}

// tensorsOf splits the flat vector of trained weights into the tensors that the manifest lists, without copying.
func tensorsOf(m checkpoint.Manifest, weights []float32) (tensors []safetensors.Tensor) {
	for _, p := range m.Params {
		n := safetensors.Info{Shape: p.Shape}.Size()
		tensors = append(tensors, safetensors.Tensor{Name: p.Name, Shape: slices.Clone(p.Shape), Data: weights[:n:n]})
		weights = weights[n:]
	}
	return tensors
}

// foldScale rescales the output layer of a regression model, in place. The model was trained on standardized
// targets, but the exported model has to predict in the targets' original unit.
func foldScale(scale job.Scale, tensors []safetensors.Tensor) {
	for _, t := range tensors {
		methods.FoldScale(t.Name, t.Data, scale)
	}
}
