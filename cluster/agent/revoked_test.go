package agent

import (
	"slices"
	"testing"

	"carillon/backend"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
)

// A machine that starts again, and its nodes, know which certificates were revoked before.
func TestRevocationsOutliveTheAgent(t *testing.T) {
	authority := pkitest.New(t)
	dir := t.TempDir()
	start := func() *agent {
		a := &agent{
			cfg:      Config{Name: "m1", Dir: dir, Listen: "127.0.0.1:0", Devices: make([]Device, 1)},
			identity: authority.Identity(t, "node/m1"),
			control:  &wire.Control{},
			log:      quiet,
		}
		a.loadRevoked()
		return a
	}

	first := start()
	first.addRevoked([]string{"node/m2"})
	first.addRevoked([]string{"coordinator/c2"}) // This list comes from a coordinator that does not know of m2 yet.

	args, err := start().nodeArgs(NodeStart{}, backend.Choice{})
	if i := slices.Index(args, "--revoked"); err != nil || i < 0 || args[i+1] != "coordinator/c2,node/m2" {
		t.Errorf("the next agent starts nodes with %q, %v", args, err)
	}
}
