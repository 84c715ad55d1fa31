package job

import "time"

// Scheduling says when and where a cluster runs a job. It does not change the result.
type Scheduling struct {
	Priority  int           `json:"priority,omitempty"`   // a job takes machines from all jobs with a lower one
	Held      bool          `json:"held,omitempty"`       // it gets no machines until it is released
	TimeLimit time.Duration `json:"time_limit,omitempty"` // it is stopped when it has run for so long; 0: never
	Memory    NodeMemory    `json:"memory,omitzero"`
}

// NodeMemory is the predicted memory of each of min_nodes nodes, in bytes; 0: not known.
type NodeMemory struct {
	CPU    int64 `json:"cpu,omitempty"`    // of a machine that computes on its cores
	Host   int64 `json:"host,omitempty"`   // of a machine with GPUs or TPU chips
	Device int64 `json:"device,omitempty"` // of each of those, if all that can be is offloaded
}
