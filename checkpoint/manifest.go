package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"

	"carillon/allreduce"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/objstore"
)

// Version is the version of the formats of HEAD and the manifest.
const Version = 3

// Manifest lists the chunks of a checkpoint and describes it. It says nothing about the
// leader, the nodes or the time, so any leader makes the same manifest from the same ledger
// entry.
type Manifest struct {
	Version      int    `json:"version"`       // version of the manifest's format; Commit fills it in
	StateVersion int    `json:"state_version"` // version of the state's encoding; Commit fills it in
	Job          job.ID `json:"job"`
	Identity     string `json:"identity"`              // the job's identity, SHA-256 in hex
	BaseHash     string `json:"base_hash"`             // hash of the frozen base model, which is not in the checkpoint
	DataHash     string `json:"data_hash"`             // hash of the tokenized data
	Fingerprint  string `json:"fingerprint,omitempty"` // fingerprint of the backend that began the job, in hex

	// DeviceSettings are those of that backend, or nil if it is no GPU or TPU.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`

	// Mixed is true if a backend with a different fingerprint has taken part, so the state is not reproducible.
	Mixed bool `json:"mixed,omitempty"`

	Incarnation uint64 `json:"incarnation"`
	Generation  uint64 `json:"generation"` // number of rollbacks before it was saved
	Step        uint64 `json:"step"`       // steps done
	Digest      string `json:"digest"`     // hash of the training state and its history, SHA-256 in hex
	Hashes

	Steps     uint64          `json:"steps,omitempty"`          // the job's total number of steps; 0 if it is unknown
	Updates   uint64          `json:"updates,omitempty"`        // number of optimizer updates
	Spec      json.RawMessage `json:"spec,omitempty"`           // the job's settings, an encoded job.Spec
	Params    []Param         `json:"params,omitempty"`         // the trainable parameters in the order of the encoded state, if known
	Eval      *Eval           `json:"eval,omitempty"`           // this state's evaluation, if it has one
	EvalDue   bool            `json:"evaluation_due,omitempty"` // the job was stopped before this state's evaluation had finished
	BestSoFar *BestSoFar      `json:"best_so_far,omitempty"`    // the best evaluation up to this step, if the job tracks it
	Size      int64           `json:"size"`                     // bytes of the encoded state
	Chunks    []Chunk         `json:"chunks"`                   // in order

	key string // key in the store; set when the manifest is read
}

// Param is a trainable parameter.
type Param struct {
	Name  string `json:"name"`
	Shape []int  `json:"shape"`
}

// Eval is the evaluation of the state after Step on the validation data.
type Eval struct {
	Step     uint64             `json:"step"`
	Counters allreduce.Counters `json:"counters"` // summed over all lanes

	// Datasets divides Counters among the recipe's datasets and then its test_datasets. It is nil if all validation examples are from
	// one of them.
	Datasets []allreduce.Counters `json:"datasets,omitempty"`

	// Watched has the counters of each file on which the nodes measure forgetting. They are not part of Counters.
	Watched []allreduce.Counters `json:"watched,omitempty"`
}

// NewEval returns the evaluation that has the given counters for each dataset, and for each watched file.
func NewEval(step uint64, datasets, watched []allreduce.Counters) Eval {
	e := Eval{Step: step}
	if len(watched) > 0 {
		e.Watched = watched
	}

	used := 0
	for _, counters := range datasets {
		e.Counters.Add(counters)
		if counters != (allreduce.Counters{}) {
			used++
		}
	}

	if used > 1 {
		e.Datasets = datasets
	}
	return e
}

// Loss returns the validation loss, or nil if it is not finite, or if only watched files were evaluated.
func (e Eval) Loss() *float64 {
	if !e.HasValidation() || e.Counters[allreduce.BadLoss] > 0 {
		return nil
	}
	return new(e.Counters.MeanLoss())
}

// HasValidation reports whether a validation set was evaluated, and not only watched files.
func (e Eval) HasValidation() bool { return e.Counters != allreduce.Counters{} }

// Chunk describes a chunk of a state.
type Chunk struct {
	Index  int    `json:"index"`  // position among the state's chunks, from 0
	SHA256 string `json:"sha256"` // hex
	Size   int64  `json:"size"`   // bytes
}

// Name returns the checkpoint's name in the store.
func (m Manifest) Name() string { return Name(m.Generation, m.Step) }

// Key returns the key of a manifest that was read from a store.
func (m Manifest) Key() string { return m.key }

// FingerprintFor returns the fingerprint that a backend must have to continue from the checkpoint with the given spec. It is "", which
// admits any, if the job has been upgraded since: another version gives another fingerprint on the same hardware.
func (m Manifest) FingerprintFor(spec job.Spec) string {
	var saved job.Spec
	if json.Unmarshal(m.Spec, &saved) == nil && len(saved.Upgrades) < len(spec.Upgrades) {
		return ""
	}
	return m.Fingerprint
}

// ErrOtherJob says that a checkpoint's identity differs from the job's.
var ErrOtherJob = errcode.New(errcode.OtherJob, "the store holds another job of this name")

// CheckIdentity returns an error that wraps ErrOtherJob unless the checkpoint has the given identity (in hex).
func (m Manifest) CheckIdentity(identity string) error {
	if m.Identity == identity {
		return nil
	}
	return fmt.Errorf("%w: checkpoint %s of %s has another recipe, base model or data (identity %.16s, expected %.16s); "+
		"give one of the jobs another name or store", ErrOtherJob, m.Name(), m.Job, m.Identity, identity)
}

// validate returns an error if the manifest is invalid.
func (m Manifest) validate() error {
	switch {
	case m.Version != Version || m.StateVersion != stateVersion:
		return fmt.Errorf("manifest: unknown format versions %d and %d; this program supports %d and %d",
			m.Version, m.StateVersion, Version, stateVersion)
	case m.Job == "":
		return errors.New("manifest: the job is missing")
	case !job.IsSHA256(m.Digest):
		return fmt.Errorf("manifest: digest %q is not a SHA-256 in hex", m.Digest)
	}

	return errors.Join(m.checkChunks(), m.checkParams())
}

func (m Manifest) checkChunks() error {
	// Ranges allocates memory in proportion to Size, which may be huge in a corrupt manifest. So check Size first.
	if m.Size < 0 || (m.Size+ChunkSize-1)/ChunkSize != int64(len(m.Chunks)) {
		return fmt.Errorf("manifest: a state of %d bytes cannot have %d chunks", m.Size, len(m.Chunks))
	}

	for i, r := range Ranges(m.Size) {
		if c := m.Chunks[i]; c.Index != i || c.Size != r.To-r.From || !job.IsSHA256(c.SHA256) {
			return fmt.Errorf("manifest: chunk %d is {index %d, size %d, sha256 %q}; expected index %d, size %d and a SHA-256 in hex",
				i, c.Index, c.Size, c.SHA256, i, r.To-r.From)
		}
	}
	return nil
}

func (m Manifest) checkParams() error {
	if len(m.Params) == 0 {
		return nil
	}

	total := 0
	for _, p := range m.Params {
		n := 1
		for _, d := range p.Shape {
			if d < 0 || (d > 0 && n > int(m.Size)/d) {
				return fmt.Errorf("manifest: parameter %q of shape %v does not fit into %d bytes", p.Name, p.Shape, m.Size)
			}
			n *= d
		}
		total += n
	}

	if StateSize(total) != m.Size {
		return fmt.Errorf("manifest: its parameters have %d elements, which need a state of %d bytes, not %d",
			total, StateSize(total), m.Size)
	}
	return nil
}

// encode returns a manifest's bytes and its key.
func (m Manifest) encode() (b []byte, key string, err error) {
	if err := m.validate(); err != nil {
		return nil, "", err
	}
	if b, err = json.Marshal(m); err != nil {
		return nil, "", fmt.Errorf("manifest: %w", err)
	}
	return b, manifestKey(m.Job, m.Generation, m.Step, objstore.SHA256(b)), nil
}

// parseManifest decodes a manifest and verifies it with the hash in its key.
func parseManifest(key string, b []byte) (m Manifest, err error) {
	sum, ok := manifestHash(key)
	if !ok {
		return m, fmt.Errorf("%s is not the key of a manifest", key)
	}

	if got := objstore.SHA256(b); got != sum {
		return m, damagef("%s is damaged: the SHA-256 of its %d bytes is %s", key, len(b), got)
	}

	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("%s: %w", key, err)
	}
	if err := m.migrate(); err != nil {
		return m, fmt.Errorf("%s: %w", key, err)
	}
	if err := m.validate(); err != nil {
		return m, fmt.Errorf("%s: %w", key, err)
	}
	if want := manifestKey(m.Job, m.Generation, m.Step, sum); key != want {
		return m, fmt.Errorf("%s: its content belongs to the key %s", key, want)
	}

	m.key = key
	return m, nil
}
