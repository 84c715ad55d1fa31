// Package verify checks that a model, on disk or behind a server, is the one that was trained.
//
// Every result has a reference (predict.Reference): the hashes of its files and of its base model, and its outputs
// for some probes. Model compares them with the current files and outputs. A server is asked for greedy answers to
// the probes, and the verified local model checks that it could have chosen each token. The reference is not
// signed, so anyone who can change a model can also replace its reference.
//
// A difference is a result, not an error. An error means that the model could not be checked: there is no
// reference, the base model is not found, or the server does not answer.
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
	"carillon/internal/version"
	"carillon/model/backend"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// Options say what else is checked. The zero value checks the model alone.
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

func (r *Result) add(name string, passed bool, format string, args ...any) {
	r.Checks = append(r.Checks, Check{Name: name, Passed: passed, Text: fmt.Sprintf(format, args...)})
	r.Passed = r.Passed && passed
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// Model verifies a run's result, an adapter, a full model or a classifier: a directory, or a name on the hub.
func Model(ctx context.Context, env carillon.Env, name string, o Options) (*Result, error) {
	dir, err := run.ResultIn(name)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(backend.CheckName(env.Backend), o.Server.check(), env.Locate(ctx, &dir)); err != nil {
		return nil, err
	}

	want, err := predict.ReadReference(dir)
	if err != nil {
		return nil, err
	}

	// A name that is not a local path was fetched from the hub.
	_, err = os.Stat(name)
	fetched := err != nil

	r := &Result{Model: name, Passed: true}
	env.Progress("hashing the files", 0, 0)
	if err := r.checkFiles(dir, want, fetched); err != nil {
		return nil, err
	}
	r.checkRun(name)
	return r, r.checkModel(ctx, env, want, o)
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
		// A model that does not open fails the check, unless it is intact and only its base model is missing.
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

	if err := errors.Join(r.checkBase(m, want), r.checkProbes(ctx, m, want)); err != nil {
		return err
	}
	if o.Server.URL == "" {
		return nil
	}
	return r.checkServer(ctx, env, m, want.Probes, o.Server)
}

// addUnopened records that the model does not open. If its own files are right, the base model is the reason.
func (r *Result) addUnopened(want predict.Reference, why error) {
	if r.Passed && want.Base != "" {
		r.add("base", false, "%v", why)
	} else {
		r.add("probes", false, "the model cannot be opened: %v", why)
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
		r.add("base", false, "%s has the hash %.12s; expected %.12s", m.BaseName, got, want.Base)
	default:
		r.add("base", true, "%s has the stored hash, %.12s", m.BaseName, got)
	}
	return nil
}

// tolerance is how far an output may be from the stored one on a backend that computes other bits. It is relative to
// the probe's largest output, or absolute if that is below 1.
const tolerance = 1e-3

func (r *Result) checkProbes(ctx context.Context, m *predict.Model, want predict.Reference) error {
	got, err := predict.Prober{Model: m, Probes: want.Probes}.Outputs(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.add("probes", false, "%v", err)
		}
		return ctx.Err()
	}

	worst, distance := farthest(got, want.Probes)
	isSameCPUBackend := m.Backend() == want.Backend && strings.HasPrefix(want.Backend, backend.CPU+"/")
	mustBeExact := isSameCPUBackend && version.Program() == want.Program

	switch {
	case distance == 0:
		r.add("probes", true, "all %d give the stored outputs, to the last bit", len(got))
	case !mustBeExact && distance <= tolerance:
		r.add("probes", true,
			"all %d give the stored outputs within %.1g; %g is allowed, because they were stored by %s of version %s, "+
				"and this is %s of version %s",
			len(got), distance, tolerance, want.Backend, want.Program, m.Backend(), version.Program())
	default:
		r.add("probes", false, "%q gives %.8g; expected %.8g", got[worst].Input(), got[worst].Outputs, want.Probes[worst].Outputs)
	}
	return nil
}

// farthest returns the probe whose outputs are farthest from the expected ones, and their distance; see tolerance.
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
