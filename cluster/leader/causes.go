package leader

import "carillon/internal/errcode"

// This file distinguishes a faulty job from faulty machines (cluster/PROTOCOL.md#a-permanent-cluster-waits). Its
// functions only read a snapshot of the job, the view.

// cause classifies the error of a node by its origin.
type cause int

const (
	causeJob            cause = iota // the recipe, the data or the base model
	causeInfrastructure              // the machine or the store
	causeUnclear                     // could be either, such as a crash
)

func causeOf(code errcode.Code) cause {
	switch code {
	case errcode.MachineFault, errcode.OwnAddress, errcode.Network, errcode.Offline, errcode.OtherBackend,
		errcode.StoreFull, errcode.StoreUnavailable:
		return causeInfrastructure
	case errcode.Crashed, errcode.DeviceSetup, errcode.DeviceFailed, errcode.DeviceHung, errcode.WrongResults:
		return causeUnclear
	default:
		return causeJob
	}
}

// isOutage reports whether an error is one of the store or the network, which may end at any moment.
func isOutage(code errcode.Code) bool {
	return code == errcode.StoreUnavailable || code == errcode.Network || code == errcode.OwnAddress
}

// failOnFullStore fails a job if a node reports that the store is full. A cluster waits for space instead.
func failOnFullStore(v *view) decision {
	if v.canGetNodes {
		return decision{}
	}

	for _, n := range v.nodes {
		if hb := &n.heartbeat; hb.StoreFull && v.speaksForJob(*hb) {
			return v.fail(errcode.New(errcode.StoreFull, hb.Name+": "+hb.StoreError))
		}
	}
	return decision{}
}
