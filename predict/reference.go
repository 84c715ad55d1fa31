package predict

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"carillon/backend"
	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/internal/version"
	"carillon/job"
)

// Reference is the content of verify.json in a model's directory: the file hashes and the expected outputs against
// which a copy of the model is verified (run/FORMAT.md#verifyjson-version-1).
type Reference struct {
	Version int               `json:"version"`
	Files   map[string]string `json:"files"`                 // the SHA-256 of each file, by its path with slashes
	Base    string            `json:"base_sha256,omitempty"` // the hash of the base model; a full model has none

	Backend  string  `json:"backend,omitempty"` // the Model.Backend that computed the outputs
	Program  string  `json:"program,omitempty"` // the version of Carillon that computed the outputs
	Probes   []Probe `json:"probes,omitempty"`
	NoProbes string  `json:"no_probes,omitempty"` // why Probes is empty
}

// ErrNoReference means that a model was stored without a Reference.
var ErrNoReference = errors.New("has no " + hub.ReferenceFile)

// ReadReference reads verify.json in a model's directory.
func ReadReference(dir string) (Reference, error) {
	path := filepath.Join(dir, hub.ReferenceFile)
	text, err := bounded.ReadFile(path, bounded.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return Reference{}, job.BadInput(fmt.Errorf("%s %w, so there is nothing to verify it against", dir, ErrNoReference))
	}
	if err != nil {
		return Reference{}, job.BadInput(fmt.Errorf("%s: %w", path, err))
	}

	r, err := parseReference(text)
	if err != nil {
		return r, job.BadInput(fmt.Errorf("%s: %w", path, err))
	}
	return r, nil
}

func parseReference(text []byte) (r Reference, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return r, err
	}

	// Exactly one of Probes and NoProbes must be set.
	hasProbes := len(r.Probes) > 0
	hasReason := r.NoProbes != ""

	switch {
	case r.Version != exportdir.RecordVersion:
		return r, fmt.Errorf("version %d; this program reads %d", r.Version, exportdir.RecordVersion)
	case len(r.Files) == 0:
		return r, errors.New("files is empty; expected the hash of each file")
	case len(r.Probes) > maxProbes || hasProbes == hasReason:
		return r, fmt.Errorf("%d probes; expected 1 to %d, or else no_probes", len(r.Probes), maxProbes)
	}

	for i, p := range r.Probes {
		if p.Input() == "" || len(p.Outputs) == 0 {
			return r, fmt.Errorf("probe %d lacks its input or its outputs", i+1)
		}
	}
	return r, nil
}

// WriteReference writes the hashes of the model's files and its outputs for the probes into its directory.
func (p Prober) WriteReference(ctx context.Context) (err error) {
	m := p.Model
	r := Reference{Backend: m.Backend(), Program: version.Program()}
	if r.Probes, err = p.Outputs(ctx); err != nil {
		return err
	}
	if r.Base, err = m.BaseSHA256(); err != nil {
		return err
	}

	return r.write(m.Dir)
}

// WriteHashes writes a verify.json with file hashes but no probes, for a model whose outputs could not be computed.
// The given error says what prevented that, and is stored in NoProbes.
func WriteHashes(dir string, why error) error { return Reference{NoProbes: why.Error()}.write(dir) }

func (r Reference) write(dir string) (err error) {
	r.Version = exportdir.RecordVersion
	if r.Files, err = exportdir.HashExport(dir); err != nil {
		return err
	}

	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if len(text) >= bounded.Config {
		return fmt.Errorf("the probes take %d bytes; expected fewer than %d", len(text), bounded.Config)
	}

	return durable.WriteFile(filepath.Join(dir, hub.ReferenceFile), append(text, '\n'), 0o644)
}

// Backend returns the kind of backend and of processor that compute the model, such as "cpu/amd64".
func (m *Model) Backend() string {
	if m.loader.backend == nil { // A bag-of-words classifier is computed in plain Go, without a backend.
		return backend.Choice{Kind: backend.Go}.Platform()
	}
	return m.loader.backend.Choice().Platform()
}

// BaseSHA256 returns the hash of the base model that an adapter or a classifier runs on, or "" if it needs none.
func (m *Model) BaseSHA256() (string, error) {
	if m.base == nil {
		return "", nil
	}
	sum, err := m.base.Weights().Hash()
	return fmt.Sprintf("%x", sum), err
}
