package launch

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize"

	"carillon/internal/hostmemory"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

// Probes selects a model's probes: test inputs that are stored in its verify.json, together with the model's outputs
// for them. The zero value selects built-in texts.
type Probes struct {
	File string // a file of input records, like the file in the recipe key "probes"
	Like string // a model directory; if its verify.json contains probes, they are used instead of File
}

// WriteReference writes verify.json for the model in dir, so that `carillon verify` can check a copy of the model.
// The file holds the hashes of the model's files, and its outputs for the probes. If this machine cannot run the
// model, WriteReference emits a warning and writes only the hashes.
//
// If base is not empty, it overrides an adapter's base model.
func WriteReference(ctx context.Context, env run.Env, dir, base string, p Probes) error {
	if err := openAndProbe(ctx, env, dir, base, p); err != nil {
		env.Emit(noProbes(err))
		return predict.WriteHashes(dir, err)
	}
	return nil
}

func noProbes(why error) run.Warning {
	return run.Warning{Text: "the result has no probes, so only its files can be verified: " + why.Error()}
}

// openAndProbe loads the model in dir, runs it on the probes, and writes verify.json.
func openAndProbe(ctx context.Context, env run.Env, dir, base string, p Probes) error {
	float32Bytes := 4 * int64(model.ParametersIn(dir)+model.ParametersIn(base))
	if err := checkFits(float32Bytes); err != nil {
		return err
	}

	env.Progress("computing the probes", 0, 0)
	models, err := predict.OpenAll(ctx, env, predict.OpenOptions{Base: base}, []predict.NamedModel{{Path: dir}})
	if err != nil {
		return err
	}
	m := models[0]
	defer m.Close()

	probes, err := p.read(ctx, env, m)
	if err != nil {
		return err
	}
	return predict.Prober{Model: m, Probes: probes}.WriteReference(ctx)
}

// read returns the selected probes for the model m.
func (p Probes) read(ctx context.Context, env run.Env, m *predict.Model) ([]predict.Probe, error) {
	if p.Like != "" {
		// If that model has no readable verify.json, fall back to File.
		if reference, err := predict.ReadReference(p.Like); err == nil && reference.Probes != nil {
			return reference.Probes, nil
		}
	}
	return predict.ReadProbes(ctx, env, p.File, m.Task, m.Input)
}

// checkFits returns an error if a model of the given size in bytes would take over two thirds of this machine's memory.
func checkFits(need int64) error {
	if have := hostmemory.Total(); have > 0 && need > have*2/3 {
		return fmt.Errorf("the model takes %s, which is over two thirds of this machine's %s",
			humanize.Bytes(uint64(need)), humanize.Bytes(uint64(have)))
	}
	return nil
}

// ensureReference writes the trained model's verify.json, if the evaluation has not written it already. Like
// WriteReference, it falls back to writing only the hashes.
func (e *evaluator) ensureReference(ctx context.Context) error {
	if e.wroteReference {
		return nil
	}

	if err := e.probeResult(ctx); err != nil {
		e.keepWarning(noProbes(err).Text)
		return predict.WriteHashes(e.run.Export, err)
	}
	return nil
}

func (e *evaluator) probeResult(ctx context.Context) error {
	if err := e.checkCopiesFit(1); err != nil {
		return err
	}
	return openAndProbe(ctx, e.env, e.run.Export, "", Probes{File: e.spec.Probes})
}
