package carillon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/export"
	"carillon/export/gguf"
	"carillon/export/inspect"
	"carillon/internal/durable"
	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/model/vocabulary"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// ExportFormat is the form in which a model is written.
type ExportFormat string

// These are the formats of an export.
const (
	// Native is what training writes: an adapter of PEFT or AdapterHub, or for the methods full and bitfit a Hugging Face model.
	// It is made from a job's checkpoint.
	Native ExportFormat = "native"
	// Merged is a Hugging Face model, whose weights include those of a LoRA, DoRA or IA3 adapter.
	Merged ExportFormat = "merged"
	// GGUF is Merged, with a file for llama.cpp and a Modelfile for Ollama.
	GGUF ExportFormat = "gguf"
)

// ExportOptions say what Export writes.
type ExportOptions struct {
	Format ExportFormat // Native by default
	Out    string       // the directory to create; by default one inside the run's directory
	Base   string       // the base model, instead of the one recorded with the trained model

	// Dtype is the type of the weights: float32, float16 or bfloat16 for Merged, and q8_0, f16 or f32 for GGUF. The default
	// keeps nine tenths of what training has changed: the base model's type or else float32, and for GGUF the smallest that
	// does. A type that loses more is used with a warning.
	Dtype string
	// Scale interpolates between the base model (0) and the trained model (1, the default). The exported weights are
	// base + Scale * (trained - base).
	Scale *float64
	// Unquantized merges into the base model's own weights, even if the adapter was trained on quantized ones.
	Unquantized bool
	// NoReference leaves the probes out of verify.json, so that `carillon verify` checks only the files. The export then need
	// not load the model.
	NoReference bool

	StoredJob
	Identity string // if set, a hex prefix that the job's identity hash must match
}

// ExportResult describes what Export has written.
type ExportResult struct {
	Dir    string `json:"dir"`
	SHA256 string `json:"sha256"`         // the hash of the weights
	Step   uint64 `json:"step,omitempty"` // the checkpoint's step, if one was read
	GGUF   string `json:"gguf,omitempty"` // the file for llama.cpp

	// Dtype is the type of the merged weights, or of the GGUF file. It may be "" if the weights are written as they were saved.
	Dtype string `json:"dtype,omitempty"`

	// System is the system message of the training data. A GGUF file does not store it, so llama.cpp must be given it.
	System string `json:"system,omitempty"`
}

// [Export] wraps these errors.
var (
	// ErrNeedsFormat means that the requested export is not possible in the format [Native].
	ErrNeedsFormat = errors.New("needs the format merged or gguf")
	// ErrNeedsOut means that an export needs an output directory.
	ErrNeedsOut = errors.New("the export needs a directory")
	// ErrOutIsFile means that an export was given the name of a GGUF file instead of a directory.
	ErrOutIsFile = errors.New("expected a directory")
)

// Check returns an error if the options contradict each other.
func (o ExportOptions) Check() error {
	if o.Scale != nil && !(*o.Scale >= 0 && *o.Scale <= 1) {
		return fmt.Errorf("scale %v: expected a number from 0 (the base model) to 1 (the result)", *o.Scale)
	}

	if directory, isFileName := strings.CutSuffix(o.Out, ".gguf"); isFileName {
		return fmt.Errorf("out %s: %w such as %s", o.Out, ErrOutIsFile, directory)
	}

	switch o.Format {
	case "", Native:
		if o.Dtype != "" || o.Scale != nil || o.Unquantized {
			return fmt.Errorf("a dtype, a scale or an unquantized base %w", ErrNeedsFormat)
		}
	case Merged:
		return nil
	case GGUF:
		if o.Dtype != "" && !slices.Contains(gguf.Types, o.Dtype) {
			return fmt.Errorf("dtype %s: expected %s for gguf; llama-quantize makes other types from f16",
				o.Dtype, wordlist.Or(gguf.Types))
		}
	default:
		advice := "merged is a Hugging Face model, which other tools can load or convert"
		if meansGGUF.MatchString(string(o.Format)) {
			advice = "use gguf with the dtype q8_0, f16 or f32; llama-quantize makes other types from f16"
		}
		return fmt.Errorf("format %s: expected %s, %s or %s; %s", o.Format, Native, Merged, GGUF, advice)
	}
	return nil
}

// meansGGUF matches wrong format names by which a user probably means GGUF, such as "q4_k_m" or "ollama".
var meansGGUF = regexp.MustCompile(`(?i)^i?q\d|llama|gguf|ggml`)

// Export writes a model in the format [Native], [Merged] or [GGUF]. name is anything that [Open] accepts, or ""
// if the options name a checkpoint store. A run that has no result yet is exported from its checkpoint.
//
// Export replaces an earlier export, unless a file in its directory has been added or changed since.
func Export(ctx context.Context, env Env, name string, o ExportOptions) (ExportResult, error) {
	if err := o.Check(); err != nil {
		return ExportResult{}, job.BadInput(err)
	}
	if err := env.Locate(ctx, &name); err != nil {
		return ExportResult{}, job.BadInput(err)
	}

	x := exporter{ExportOptions: o, env: env, dir: name}
	x.Format = cmp.Or(o.Format, Native)
	x.Scale = cmp.Or(o.Scale, new(1.0))
	if run.Is(name) {
		var err error
		if x.run, err = run.Open(name); err != nil {
			return ExportResult{}, err
		}
	}

	if err := x.checkNoResultIsReplaced(); err != nil {
		return ExportResult{}, err
	}

	exported, err := x.write(ctx)
	if err != nil {
		return ExportResult{}, err
	}

	if note := report.PooledNote(exported.Dir); note != "" {
		env.Note(note)
	}

	notes, err := report.InputNotes(exported.Dir)
	for _, note := range notes {
		env.Note("in other programs, " + note)
	}
	return exported, err
}

// exporter is an export in progress.
type exporter struct {
	ExportOptions
	env Env
	dir string   // the model's or the run's directory, or "" if only a store is given
	run *run.Run // nil if dir contains no run.json
}

func (x exporter) write(ctx context.Context) (ExportResult, error) {
	isRun := x.run != nil || (x.dir != "" && inspect.KindOf(x.dir) == inspect.Run)
	isModel := !isRun && x.dir != ""
	namesCheckpoint := x.Store != "" || x.Job != "" || x.Identity != ""

	switch {
	case x.run != nil && x.run.IsFitted():
		return ExportResult{}, job.BadInput(fmt.Errorf(
			"%s is a classifier of method feature, which has no other format; its files are in %s", x.dir, x.run.Export))
	case isModel && namesCheckpoint:
		return ExportResult{}, job.BadInput(fmt.Errorf("%s is not a run: expected either a model or a store", x.dir))
	case isModel && x.Format == Native:
		return ExportResult{}, job.BadInput(fmt.Errorf("%s is not a run with checkpoints, so its export %w", x.dir, ErrNeedsFormat))
	case !isRun && x.Out == "":
		return ExportResult{}, job.BadInput(ErrNeedsOut)
	case x.Format == Native:
		return x.fromCheckpoint(ctx)
	}

	if x.Out == "" {
		x.Out = filepath.Join(x.dir, string(x.Format))
		if _, err := os.Stat(x.Out); err == nil {
			return ExportResult{}, job.BadInput(fmt.Errorf("%s exists, and is replaced only if it is named: %w", x.Out, ErrNeedsOut))
		}
	}

	if isModel {
		return x.merge(ctx, x.dir, predict.Probes{Like: x.dir})
	}

	if x.run != nil && !namesCheckpoint {
		if result, err := x.run.Result(); err == nil {
			return x.merge(ctx, result, predict.Probes{Like: result})
		}
	}
	return x.mergeCheckpoint(ctx)
}

// checkNoResultIsReplaced returns an error if the export would overwrite the trained model of a run. As an
// exception, a run may restore its own model from its checkpoint.
func (x exporter) checkNoResultIsReplaced() error {
	owner := run.Around(x.Out)
	if owner == nil || !isSameDir(owner.Export, x.Out) {
		return nil
	}
	if x.Format == Native && isSameDir(owner.Dir, x.dir) {
		return nil
	}
	return job.BadInput(fmt.Errorf("%s is the result of a run; name another directory", x.Out))
}

func isSameDir(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// mergeCheckpoint writes the checkpoint to a temporary directory, and merges that.
func (x exporter) mergeCheckpoint(ctx context.Context) (ExportResult, error) {
	// Work next to the output, because the system's temporary directory may be too small.
	scratch, err := durable.NewScratch(x.Out)
	if err != nil {
		return ExportResult{}, err
	}
	defer func() { _ = scratch.Remove() }() // If this fails, the next export removes it.

	temporary := scratch.Path("checkpoint")
	native := x
	native.Out = temporary
	saved, spec, err := native.writeCheckpoint(ctx)
	if err != nil {
		return ExportResult{}, err
	}

	merged, err := x.merge(ctx, temporary, predict.Probes{File: spec.Probes})
	merged.Step = saved.Step
	return merged, err
}

// merge writes the adapter or the full model in a directory as Merged or as GGUF.
func (x exporter) merge(ctx context.Context, result string, probes predict.Probes) (ExportResult, error) {
	var write func(context.Context, string) (export.Scaled, error)
	switch inspect.KindOf(result) {
	case inspect.Adapter:
		write = x.mergeAdapter
	case inspect.Model:
		write = x.scaleModel
	default:
		return ExportResult{}, job.BadInput(fmt.Errorf(
			"%s is not an adapter or a full model; a classifier of method feature cannot be merged", result))
	}

	x.env.Progress("export: writing "+x.Out, 0, 0)
	merged, err := write(ctx, result)
	if err != nil {
		return ExportResult{}, err
	}
	if merged.Unscaled != nil {
		x.warn("not scaled, because the base model has no counterpart for them: %s; evaluate the model before you use it",
			strings.Join(merged.Unscaled, ", "))
	}

	x.reportPrecision(merged.Precision)
	for _, note := range merged.GGUFNotes {
		x.warn("%s", note)
	}

	exported := ExportResult{Dir: x.Out, SHA256: merged.SHA256, GGUF: merged.GGUF, Dtype: merged.Precision.Dtype}
	if x.Format == GGUF {
		format, err := export.ReadInputFormat(x.Out)
		if err != nil {
			return exported, err
		}
		exported.System = format.System
	}
	return exported, x.writeReference(ctx, "", probes)
}

func (x exporter) reportPrecision(p export.Precision) {
	if note := p.Note(); note != "" {
		x.env.Note(note)
	}
	if warning := p.Warning(); warning != "" {
		x.warn("%s", warning)
	}
}

func (x exporter) mergeAdapter(ctx context.Context, adapter string) (export.Scaled, error) {
	info, _, err := export.Open(adapter)
	if err != nil {
		return export.Scaled{}, job.BadInput(err)
	}
	if warning := info.UnknownKeysWarning(); warning != "" {
		x.warn("%s", warning)
	}
	if note := job.BaseNote(info.BaseBits, x.Unquantized); note != "" {
		x.env.Note(note)
	}

	base, err := x.locateBase(ctx, info.Base, info.AddedTokens)
	if err != nil {
		return export.Scaled{}, err
	}

	if warning := info.OtherBaseWarning(base); warning != "" {
		x.warn("%s", warning)
	}
	if note := export.DecodingNote(base); note != "" && info.TaskType.Generates() {
		x.env.Note(note)
	}

	options := export.MergeOptions{Unquantized: x.Unquantized, Dtype: x.Dtype, GGUF: x.Format == GGUF}
	if x.Format == GGUF {
		if err := gguf.Check(base); err != nil {
			return export.Scaled{}, job.BadInput(err)
		}
	}
	return export.MergeScaled(x.Out, base, adapter, *x.Scale, options)
}

func (x exporter) scaleModel(ctx context.Context, model string) (export.Scaled, error) {
	if x.Format == GGUF {
		if err := gguf.Check(model); err != nil {
			return export.Scaled{}, job.BadInput(err)
		}
	} else if x.Dtype != "" {
		return export.Scaled{}, job.BadInput(errors.New("a dtype is for adapters and for gguf; a full model keeps its save_dtype"))
	}

	if x.Unquantized {
		return export.Scaled{}, job.BadInput(errors.New("only an adapter can be merged into an unquantized base; this is a full model"))
	}

	options := export.MergeOptions{Dtype: x.Dtype, GGUF: x.Format == GGUF}
	if x.run != nil {
		if recipe, err := x.run.Settings(); err == nil {
			options.ReinitWeights = recipe.Spec().ReinitWeights
		}
	}

	base, err := x.baseOfModel(ctx, model)
	if err != nil {
		return export.Scaled{}, err
	}
	return export.ScaleModel(x.Out, base, model, *x.Scale, options)
}

// baseOfModel returns the directory of the model that a full model was trained from, or "" if the export can do without it.
func (x exporter) baseOfModel(ctx context.Context, model string) (string, error) {
	isCopy := *x.Scale == 1
	if isCopy && x.Format != GGUF {
		return "", nil
	}

	named, _, err := export.ReadBase(model)
	if err != nil {
		return "", err
	}
	added, err := export.ReadAddedTokens(model)
	if err != nil {
		return "", err
	}

	if !isCopy || x.Base != "" {
		return x.locateBase(ctx, named, added)
	}

	// The base model would only allow a smaller GGUF file, which is not worth its download. The export says if it is missing.
	x.env.Offline = true
	base, err := x.locateBase(ctx, named, added)
	if err != nil {
		return "", ctx.Err()
	}
	return base, nil
}

// locateBase returns the directory of the base model, with the added tokens. x.Base takes precedence, then the run's recipe, and
// then recordedBase, the name that is stored with the trained model.
func (x exporter) locateBase(ctx context.Context, recordedBase string, added job.AddedTokens) (string, error) {
	name := recordedBase
	if x.run != nil {
		// Prefer the path in the run's recipe, which is still valid after the run and the base model have been moved together.
		if recipe, err := x.run.Settings(); err == nil {
			name = recipe.Spec().BaseModel
		}
	}

	base, err := run.ResultIn(cmp.Or(x.Base, name))
	if err != nil {
		return "", err
	}
	if base == "" {
		return "", job.BadInput(fmt.Errorf("%s does not say which model it was trained from, so %w", x.dir, predict.ErrNoBase))
	}

	if err := x.env.Locate(ctx, &base); err != nil {
		return "", job.BadInput(err)
	}
	return vocabulary.Extend(ctx, base, added)
}

// writeReference adds the probes to the export's verify.json, unless NoReference is set.
func (x exporter) writeReference(ctx context.Context, base string, probes predict.Probes) error {
	if x.NoReference {
		return nil
	}

	env := x.env
	env.Offline = true // Do not download a backend only to compute the test outputs.
	return predict.WriteReference(ctx, env, x.Out, base, probes)
}

func (x exporter) warn(format string, args ...any) {
	x.env.Emit(run.Warning{Text: fmt.Sprintf(format, args...)})
}
