package job

import "fmt"

// MaxSpecBytes limits the JSON of a spec, which reaches the nodes in one message. docs/reference/datasets.md lists it.
const MaxSpecBytes = 768 << 10

// CheckSize returns an error if the spec is too large for the nodes.
func (s Spec) CheckSize() error {
	size := len(s.Encode())
	if size <= MaxSpecBytes || s.IsFitted() {
		return nil
	}

	advice := "shorten its chat template, or its longest list"
	if len(s.Labels) > 0 {
		advice = fmt.Sprintf("give its %d classes shorter names, or numbers", len(s.Labels))
	}
	return fmt.Errorf("the job's settings take %d KiB, and the limit is %d KiB: %s", size>>10, MaxSpecBytes>>10, advice)
}
