package predict

import (
	"context"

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
		env.Emit(run.Warning{Text: NoProbesWarning(err)})
		return WriteHashes(dir, err)
	}
	return nil
}

// NoProbesWarning tells the user why a model's verify.json has only hashes.
func NoProbesWarning(why error) string {
	return "the result has no probes, so only its files can be verified: " + why.Error()
}

// openAndProbe loads the model in dir, runs it on the probes, and writes verify.json.
func openAndProbe(ctx context.Context, env run.Env, dir, base string, p Probes) error {
	env.Progress("computing the probes", 0, 0)
	models, err := OpenAll(ctx, env, OpenOptions{Base: base, mustFit: true}, []NamedModel{{Path: dir}})
	if err != nil {
		return err
	}
	m := models[0]
	defer m.Close()

	probes, err := p.read(ctx, env, m)
	if err != nil {
		return err
	}
	return Prober{Model: m, Probes: probes}.WriteReference(ctx)
}

// read returns the selected probes for the model m.
func (p Probes) read(ctx context.Context, env run.Env, m *Model) ([]Probe, error) {
	if p.Like != "" {
		// If that model has no readable verify.json, fall back to File.
		if reference, err := ReadReference(p.Like); err == nil && reference.Probes != nil {
			return reference.Probes, nil
		}
	}
	return ReadProbes(ctx, env, p.File, m.Task, m.Input)
}
