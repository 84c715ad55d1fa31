package wire

import (
	"encoding/json"
	"fmt"

	"carillon/job"
	"carillon/job/recipe"
)

// JobInfo describes a job. A client sends it to submit the job, and the leader sends it to the nodes.
//
// Its fields are filled in as they become known, so that a node can compile the model from Spec while the data is
// still being tokenized. The leader withholds DataHash, without which a node cannot train, until it has checked the
// job's existing checkpoints.
type JobInfo struct {
	ID         job.ID          `json:"id"`
	Submission string          `json:"submission,omitempty"` // set by the leader; changes when the job is resumed
	Spec       json.RawMessage `json:"spec,omitempty"`       // job.Spec
	Identity   string          `json:"identity,omitempty"`
	DataHash   string          `json:"data_hash,omitempty"`
	Steps      uint64          `json:"steps,omitempty"` // the job's total steps
	Store      string          `json:"store,omitempty"` // address of the object store
	Model      string          `json:"model,omitempty"` // hash of the base model in the store; "": use the directory that Spec names
	BaseHash   string          `json:"base_hash,omitempty"`
	Generation uint64          `json:"generation,omitempty"`

	// DeviceSettings are nil until the job has had a GPU or TPU. A client sets them to resume or to reproduce a run.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`

	// These fields are set in replies to a node.
	Fingerprint string         `json:"fingerprint,omitempty"` // the fingerprint of the job's backend, once it is known
	LeftOut     []int          `json:"left_out,omitempty"`    // the node's faulty devices, which it must not use
	Memory      job.NodeMemory `json:"memory,omitzero"`       // from Scheduling

	// These fields are for the coordinators.
	Params     json.RawMessage `json:"params,omitempty"` // []checkpoint.Param: the trainable parameters, in the state's order
	Drills     []job.Drill     `json:"drills,omitempty"`
	Scheduling job.Scheduling  `json:"scheduling,omitzero"`
}

// DecodeSpec returns the job's spec. A leader has accepted the spec, so a failure to decode it means that the
// versions differ, and the error wraps job.ErrOtherVersion.
func (i JobInfo) DecodeSpec() (job.Spec, error) {
	spec, err := recipe.DecodeSpec(i.Spec)
	if err != nil {
		return spec, fmt.Errorf("%w (%v)", job.ErrOtherVersion, err)
	}
	return spec, nil
}

// CheckVersion returns job.ErrOtherVersion if the job was submitted by an incompatible version of Carillon. The check
// needs the hashes of the data and the base model, so it returns nil until they are known.
func (i JobInfo) CheckVersion() error {
	if !job.IsSHA256(i.BaseHash) || !job.IsSHA256(i.DataHash) {
		return nil
	}
	spec, err := i.DecodeSpec()
	if err != nil {
		return err
	}
	return recipe.CheckVersion(spec, i.Identity, i.BaseHash, i.DataHash)
}
