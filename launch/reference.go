package launch

import (
	"context"
	"fmt"

	"carillon/internal/hostmemory"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

// Probes say which probes a model gets. The zero value selects the built-in texts.
type Probes struct {
	File string // a file of records, as for the recipe's key probes
	Like string // the directory of a model whose probes are taken, if it has any
}

// WriteReference writes what the model in dir is verified against: the hashes of its files, and its outputs for probes.
// base overrides an adapter's base model, unless it is "". If the model cannot be run here, it gets only the
// hashes, with a warning.
func WriteReference(ctx context.Context, env run.Env, dir, base string, p Probes) error {
	err := openAndProbe(ctx, env, dir, base, p)
	if err == nil {
		return nil
	}
	env.Emit(noProbes(err))
	return predict.WriteHashes(dir, err)
}

func noProbes(why error) run.Warning {
	return run.Warning{Text: "the result has no probes, so only its files can be verified: " + why.Error()}
}

func openAndProbe(ctx context.Context, env run.Env, dir, base string, p Probes) error {
	if err := checkFits(4 * int64(model.ParametersIn(dir)+model.ParametersIn(base))); err != nil {
		return err
	}

	env.Progress("computing the probes", 0, 0)
	models, err := predict.OpenAll(ctx, env, predict.OpenOptions{Base: base}, []predict.NamedModel{{Path: dir}})
	if err != nil {
		return err
	}
	m := models[0]
	defer m.Close()

	if like, err := predict.ReadReference(p.Like); p.Like != "" && err == nil && like.Probes != nil {
		return predict.Prober{Model: m, Probes: like.Probes}.WriteReference(ctx)
	}

	probes, err := predict.ReadProbes(ctx, env, p.File, m.Task, m.Input)
	if err != nil {
		return err
	}
	return predict.Prober{Model: m, Probes: probes}.WriteReference(ctx)
}

// checkFits returns an error if this machine has too little memory to run a model of the given size.
func checkFits(need int64) error {
	if have := hostmemory.Total(); have > 0 && need > have*2/3 {
		return fmt.Errorf("the model takes %s, and this machine has %s", formatBytes(need), formatBytes(have))
	}
	return nil
}

// ensureReference writes the reference of the result, unless evaluate already has.
func (e *evaluator) ensureReference(ctx context.Context) error {
	if e.probed {
		return nil
	}

	err := e.checkRoom(1)
	if err == nil {
		err = openAndProbe(ctx, e.env, e.run.Export, "", Probes{File: e.spec.Probes})
	}
	if err == nil {
		return nil
	}

	e.keepWarning(noProbes(err).Text)
	return predict.WriteHashes(e.run.Export, err)
}
