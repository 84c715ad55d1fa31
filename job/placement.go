package job

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// AcceptsDeviceKind reports whether wanted, a value of device_kind, matches a kind of machine, such as
// "cuda NVIDIA A100-SXM4-80GB". Every word of wanted must occur in kind, ignoring case.
func AcceptsDeviceKind(wanted, kind string) bool {
	kindWords := wordsOfKind(kind)
	for _, word := range wordsOfKind(wanted) {
		if !slices.Contains(kindWords, word) {
			return false
		}
	}
	return true
}

func wordsOfKind(text string) []string {
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return strings.FieldsFunc(strings.ToLower(text), isSeparator)
}

// CheckNodes returns an error if Nodes is not between MinNodes and MaxNodes. This is separate from the validation of
// a recipe, because a cluster ignores Nodes, so that the same recipe is valid there.
func (s Placement) CheckNodes() error {
	switch {
	case s.MinNodes > s.Nodes:
		return fmt.Errorf("min_nodes: %d is above nodes %d; expected at most as many", s.MinNodes, s.Nodes)
	case s.MaxNodes > 0 && s.MaxNodes < s.Nodes:
		return fmt.Errorf("max_nodes: %d is below nodes %d; expected at least as many, or 0 for no limit", s.MaxNodes, s.Nodes)
	}
	return nil
}

// Scheduling says when and where a cluster runs a job. It does not change the result.
type Scheduling struct {
	Priority  int           `json:"priority,omitempty"`   // a job takes machines from jobs with a lower priority
	Held      bool          `json:"held,omitempty"`       // a held job gets no machines until it is released
	TimeLimit time.Duration `json:"time_limit,omitempty"` // running time after which the job is stopped; 0 for no limit
	Memory    NodeMemory    `json:"memory,omitzero"`
}

// NodeMemory is the estimated memory per node, in bytes, if the job runs on min_nodes nodes. 0 means unknown.
type NodeMemory struct {
	CPU    int64 `json:"cpu,omitempty"`    // main memory when training on the CPU
	Host   int64 `json:"host,omitempty"`   // main memory when training on GPUs or TPUs
	Device int64 `json:"device,omitempty"` // memory per GPU or TPU chip, with maximum offloading

	// CPUWithoutCheckpointing is the main memory that a node on the CPU needs without gradient checkpointing. A node with a
	// smaller share of its machine turns that on, which changes no bit. It is 0 if the recipe decides.
	CPUWithoutCheckpointing int64 `json:"cpu_without_checkpointing,omitempty"`

	// GPUPool limits the memory that a node preallocates on each GPU, so that a small job leaves room for other programs.
	GPUPool int64 `json:"gpu_pool,omitempty"`
}

// NeedsCheckpointing reports whether nodes on the CPU must recompute their activations to fit into a machine's memory.
func (m NodeMemory) NeedsCheckpointing(nodes int, hostBytes int64) bool {
	return hostBytes > 0 && m.CPUWithoutCheckpointing > hostBytes/int64(max(1, nodes))
}
