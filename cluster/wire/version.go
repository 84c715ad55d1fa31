package wire

import (
	"encoding/json"
	"errors"
	"fmt"

	"carillon/job"
	"carillon/job/recipe"
)

// Processes of different Versions do not train together. But a leader still lists and drains a machine of any version, and
// saves what its nodes have trained (docs/internals/protocol.md#every-version-can-save). So in NodeHeartbeat and
// NodeReply, a name in JSON keeps its meaning forever: give a field that means something else a new name.

// IsOtherVersion reports whether the sender has another Version. A heartbeat that was not sent by a Control has none.
func (hb *NodeHeartbeat) IsOtherVersion() bool { return hb.Version != 0 && hb.Version != Version }

// decodeAnyVersion decodes a heartbeat or a reply, whose field Version is version. Of another version's
// message it skips the fields that have a different type here.
func decodeAnyVersion(data []byte, message any, version *int) error {
	err := json.Unmarshal(data, message)
	if _, isType := errors.AsType[*json.UnmarshalTypeError](err); isType && *version != 0 && *version != Version {
		return nil
	}
	return err
}

// DecodeSpec returns the spec of a job that a leader has accepted. So if it is invalid here, the versions differ.
func (i JobInfo) DecodeSpec() (job.Spec, error) {
	spec, err := recipe.DecodeSpec(i.Spec)
	if err != nil {
		return spec, fmt.Errorf("%w (%v)", job.ErrOtherVersion, err)
	}
	return spec, nil
}

// CheckVersion returns job.ErrOtherVersion if this program cannot train a job that a leader has accepted. It returns nil
// until the job's hashes are known.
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
