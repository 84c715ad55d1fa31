package node

import (
	"encoding/hex"
	"fmt"

	"carillon/cluster/wire"
	"carillon/job"
)

// checkIdentity returns an error if the job identity that this node has computed differs from the coordinator's.
func checkIdentity(info wire.JobInfo, spec job.Spec, identity [32]byte) error {
	if hex.EncodeToString(identity[:]) == info.Identity {
		return nil
	}
	if err := info.CheckVersion(); err != nil {
		return err
	}
	return fmt.Errorf("this node has job identity %.8x, the coordinator %.16s: "+
		"make sure that base_model %s has the same files on both machines", identity, info.Identity, spec.BaseModel)
}
