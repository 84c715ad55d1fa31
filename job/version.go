package job

import (
	"encoding/hex"
	"errors"
	"fmt"
)

// ErrOtherVersion is in the chain of an error if this program cannot continue a job, because it would compute other
// bits than the version that started the job.
var ErrOtherVersion = errors.New("this job was started by another version of carillon, which gives different results: " +
	"finish it with that version")

// CheckVersion returns ErrOtherVersion if identity is not what this program derives from the spec, and from the hashes
// of base model and data. All three are in hex.
func (s Spec) CheckVersion(identity, baseHash, dataHash string) error {
	base, err1 := hex.DecodeString(baseHash)
	data, err2 := hex.DecodeString(dataHash)
	if err := errors.Join(err1, err2); err != nil || len(base) != 32 || len(data) != 32 {
		return fmt.Errorf("the base model and the data have hashes %q and %q; expected 64 hex digits each", baseHash, dataHash)
	}
	if id := s.Identity([32]byte(base), [32]byte(data)); hex.EncodeToString(id[:]) != identity {
		return ErrOtherVersion
	}
	return nil
}
