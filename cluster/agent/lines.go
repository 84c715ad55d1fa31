package agent

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"carillon/cluster/wire"
)

// lineWriter merges the output of several children, line by line.
type lineWriter struct {
	mu   sync.Mutex // guards the fields below
	w    io.Writer
	tail string // the last lines, at most maxTail bytes
}

// maxTail is how many bytes of recent output are kept. It is small, because they are sent with every heartbeat.
const maxTail = 4 << 10

// lastLines returns the most recent output.
func (l *lineWriter) lastLines() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tail
}

// clearTail forgets the most recent output.
func (l *lineWriter) clearTail() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail = ""
}

// withPrefix returns a writer for one child's output; each line gets the child's name.
func (l *lineWriter) withPrefix(name string) io.WriteCloser {
	return &prefixWriter{to: l, name: name}
}

type prefixWriter struct {
	to      *lineWriter
	name    string
	partial []byte
}

// Write writes the complete lines, and keeps the rest.
func (p *prefixWriter) Write(b []byte) (int, error) {
	p.partial = append(p.partial, b...)
	for {
		line, after, ok := strings.Cut(string(p.partial), "\n")
		if !ok {
			return len(b), nil
		}
		p.print(line)
		p.partial = []byte(after)
	}
}

// Close writes an unfinished last line.
func (p *prefixWriter) Close() error {
	if len(p.partial) > 0 {
		p.print(string(p.partial))
	}
	return nil
}

func (p *prefixWriter) print(line string) {
	p.to.mu.Lock()
	defer p.to.mu.Unlock()

	fmt.Fprintf(p.to.w, "%s: %s\n", p.name, line)
	p.to.tail += p.name + ": " + wire.Shorten(strings.ToValidUTF8(line, "?"), maxTail/4) + "\n"
	for len(p.to.tail) > maxTail {
		_, p.to.tail, _ = strings.Cut(p.to.tail, "\n")
	}
}
