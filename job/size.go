package job

import "fmt"

// MaxSpecBytes limits the JSON of a spec, which reaches the nodes in one message. docs/reference/datasets.md lists it.
const MaxSpecBytes = 768 << 10

// CheckSize returns an error if the spec is too large for the nodes.
func (s Spec) CheckSize() error {
	if size := len(Canonical(s)); size > MaxSpecBytes && !s.IsFitted() {
		return fmt.Errorf("the job's settings take %d KiB, and the limit is %d KiB; the names of its %d classes take %d KiB: "+
			"shorten those, or use numbers", size>>10, MaxSpecBytes>>10, len(s.Labels), len(Canonical(s.Labels))>>10)
	}
	return nil
}
