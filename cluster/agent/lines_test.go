package agent

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestTheTailHasTheLastLinesOfOneJob(t *testing.T) {
	l := &lineWriter{w: io.Discard}
	fmt.Fprint(l.withPrefix("n1"), strings.Repeat("old\n", 1000), strings.Repeat("x", 2*maxTail), "\nlast\n")
	if got := l.lastLines(); len(got) > maxTail || !strings.HasPrefix(got, "n1: old\n") || !strings.HasSuffix(got, "x\nn1: last\n") {
		t.Errorf("the tail is %q", got)
	}

	l.clearTail()
	if got := l.lastLines(); got != "" {
		t.Errorf("the next job begins with %q", got)
	}
}
