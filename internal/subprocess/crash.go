package subprocess

import (
	"bytes"
	"regexp"
	"strings"
	"sync"
)

// crashLine matches the lines that say why a program aborts: those of Go's runtime, of XLA's fatal log level, of an uncaught C++
// exception, and of LLVM.
var crashLine = regexp.MustCompile(`^(panic: |fatal error: |SIG[A-Z]+: |F\d{4} |terminate called |  what\(\): |LLVM ERROR: )`)

const (
	maxCrashLines    = 3
	maxCrashLineSize = 1 << 10
)

// crashLog is a writer that keeps the message of a crash. A Tail loses it, because the stacks of all goroutines follow.
type crashLog struct {
	mu      sync.Mutex // guards the fields below
	partial []byte     // the beginning of the current line
	lines   []string
}

// Write implements io.Writer. It never fails.
func (c *crashLog) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for piece := range bytes.Lines(b) {
		c.partial = append(c.partial, piece[:min(len(piece), maxCrashLineSize-len(c.partial))]...)
		if !bytes.HasSuffix(piece, []byte("\n")) {
			break
		}

		if len(c.lines) < maxCrashLines && crashLine.Match(c.partial) {
			c.lines = append(c.lines, strings.TrimSpace(strings.ToValidUTF8(string(c.partial), "")))
		}
		c.partial = c.partial[:0]
	}
	return len(b), nil
}

// CrashMessage returns what the child has printed when it aborted, without the stacks, or "". It needs the function Start.
func (p *Process) CrashMessage() string {
	p.crash.mu.Lock()
	defer p.crash.mu.Unlock()
	return strings.Join(p.crash.lines, "; ")
}
