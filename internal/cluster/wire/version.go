package wire

import (
	"fmt"

	"carillon/job"
	"carillon/job/recipe"
)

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
