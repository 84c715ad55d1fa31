// Package verify checks that a model, on disk or behind a server, is the one that was trained.
//
// Every trained model is saved with a reference file (predict.Reference). It contains the hashes of the model's
// files and of its base model, and the model's outputs for a few test inputs, called probes. The function Model
// compares these with the current files and outputs. To verify a server, it requests greedy completions of the
// probes, and checks that the local model could have chosen each token. The reference file is not signed, so anyone
// who can change a model can also replace that file.
//
// A difference is a result, not an error. An error means that the model could not be checked: there is no
// reference file, the base model is not found, or the server does not respond.
package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"carillon"
	"carillon/backend"
	"carillon/internal/hub"
	"carillon/internal/version"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// Options configure a verification. The zero value checks the model's files and outputs, but no server.
type Options struct {
	Base   string // an adapter's base model; by default the one that the adapter names
	Server Server // a server to check, if its URL is set
}

// Result holds the outcome of all checks of a model.
type Result struct {
	Model    string   `json:"model"`
	Passed   bool     `json:"passed"`
	Checks   []Check  `json:"checks"`
	Files    Files    `json:"files"`
	Answers  []Answer `json:"answers,omitempty"` // the server's answers
	Warnings []string `json:"warnings,omitempty"`
}

// Check is one thing that was checked: files, run, base, probes or server.
type Check struct {
	Name   string `json:"name"`
	Passed bool   `json:"passed"`
	Text   string `json:"text"`
}

// pass records a successful check.
func (r *Result) pass(name, format string, args ...any) {
	r.Checks = append(r.Checks, Check{Name: name, Passed: true, Text: fmt.Sprintf(format, args...)})
}

// fail records a failed check, which fails the whole verification.
func (r *Result) fail(name, format string, args ...any) {
	r.Checks = append(r.Checks, Check{Name: name, Passed: false, Text: fmt.Sprintf(format, args...)})
	r.Passed = false
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// Model verifies a run, an adapter, a full model or a classifier. name is a directory or a Hugging Face repository.
func Model(ctx context.Context, env carillon.Env, name string, o Options) (*Result, error) {
	dir, err := run.ResultIn(name)
	if err != nil {
		return nil, err
	}

	backendErr := backend.CheckName(env.Backend)
	serverErr := o.Server.check()
	locateErr := env.Locate(ctx, &dir)
	if err := errors.Join(backendErr, serverErr, locateErr); err != nil {
		return nil, err
	}

	want, err := predict.ReadReference(dir)
	if err != nil {
		return nil, err
	}

	// If name is not a local path, the model was downloaded from the Hugging Face Hub.
	_, err = os.Stat(name)
	fetched := err != nil

	r := &Result{Model: name, Passed: true}
	env.Progress("hashing the files", 0, 0)
	if err := r.checkFiles(hub.SourceOf(dir), want, fetched); err != nil {
		return nil, err
	}
	r.checkRun(name)

	err = r.checkModel(ctx, env, want, o)
	return r, err
}

// checkModel runs the checks that need the model in memory.
func (r *Result) checkModel(ctx context.Context, env carillon.Env, want predict.Reference, o Options) error {
	if want.Probes == nil {
		if o.Server.URL != "" {
			return fmt.Errorf("%s has no probes to ask a server: %s", r.Model, want.NoProbes)
		}
		r.warn("only the files are checked, because the model was stored without probes: %s", want.NoProbes)
		return nil
	}

	env.Progress("computing the probes", 0, 0)
	models, err := predict.OpenAll(ctx, env, carillon.OpenOptions{Base: o.Base}, []predict.NamedModel{{Path: r.Model}})
	if err != nil {
		// A model that is too damaged to open is a failed check, not an error. The exception is an adapter whose
		// files have passed, but whose base model cannot be found. It may well be intact, so report an error.
		_, isInput := errors.AsType[*carillon.InputError](err)
		onlyLacksBase := r.Passed && errors.Is(err, carillon.ErrNoBase)
		if !isInput || onlyLacksBase {
			return err
		}
		r.addUnopened(want, err)
		return nil
	}
	m := models[0]
	defer m.Close()

	baseErr := r.checkBase(m, want)
	probesErr := r.checkProbes(ctx, m, want)
	if err := errors.Join(baseErr, probesErr); err != nil {
		return err
	}
	if o.Server.URL == "" {
		return nil
	}
	return r.checkServer(ctx, env, m, want.Probes, o.Server)
}

// addUnopened records a failed check for a model that cannot be opened. If the model's own files have passed their
// check, it blames the base model.
func (r *Result) addUnopened(want predict.Reference, why error) {
	if r.Passed && want.Base != "" {
		r.fail("base", "%v", why)
	} else {
		r.fail("probes", "the model cannot be opened: %v", why)
	}
}

func (r *Result) checkBase(m *predict.Model, want predict.Reference) error {
	got, err := m.BaseSHA256()
	if err != nil {
		return err
	}

	switch {
	case want.Base == "":
		return nil
	case got != want.Base:
		r.fail("base", "%s has the hash %.12s; expected %.12s", m.BaseName, got, want.Base)
	default:
		r.pass("base", "%s has the stored hash, %.12s", m.BaseName, got)
	}
	return nil
}

// tolerance is the largest accepted difference between a probe's output and the stored one, measured as
// |output - stored output| / max(1, the probe's largest |stored output|). It does not apply if the outputs were
// stored by the same CPU backend and program version, because they must then match exactly.
const tolerance = 1e-3

func (r *Result) checkProbes(ctx context.Context, m *predict.Model, want predict.Reference) error {
	got, err := predict.Prober{Model: m, Probes: want.Probes}.Outputs(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.fail("probes", "%v", err)
		}
		return ctx.Err()
	}

	worst, distance := farthest(got, want.Probes)
	isSameCPUBackend := m.Backend() == want.Backend && strings.HasPrefix(want.Backend, backend.CPU+"/")
	mustBeExact := isSameCPUBackend && version.Program() == want.Program

	switch {
	case distance == 0:
		r.pass("probes", "all %d give the stored outputs, to the last bit", len(got))
	case !mustBeExact && distance <= tolerance:
		r.pass("probes",
			"all %d give the stored outputs within %.1g; %g is allowed, because they were stored by %s of version %s, "+
				"and this is %s of version %s",
			len(got), distance, tolerance, want.Backend, want.Program, m.Backend(), version.Program())
	default:
		r.fail("probes", "%q gives %.8g; expected %.8g", got[worst].Input(), got[worst].Outputs, want.Probes[worst].Outputs)
	}
	return nil
}

// farthest returns the index of the probe whose outputs differ most from the expected ones, and that difference.
// Differences are divided by the largest magnitude among the probe's expected outputs, if that exceeds 1.
func farthest(got, want []predict.Probe) (probe int, distance float64) {
	for i, w := range want {
		if len(got[i].Outputs) != len(w.Outputs) {
			return i, math.Inf(1)
		}

		size := max(1, slices.Max(w.Outputs), -slices.Min(w.Outputs))
		for k, x := range w.Outputs {
			if d := math.Abs(got[i].Outputs[k]-x) / size; d > distance {
				probe = i
				distance = d
			}
		}
	}
	return probe, distance
}

// Document returns the human-readable result.
func (r *Result) Document() report.Document {
	s := report.Section{Warnings: r.Warnings, Table: r.wrongAnswers()}
	for _, c := range r.Checks {
		status := "FAILED"
		if c.Passed {
			status = "ok"
		}
		s.Text = append(s.Text, fmt.Sprintf("%-6s  %-6s  %s", status, c.Name, c.Text))
	}

	if r.Passed {
		s.Notes = []string{r.Model + " is verified"}
	}
	return report.Document{Title: "Verification of " + r.Model, Sections: []report.Section{s}}
}
