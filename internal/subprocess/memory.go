package subprocess

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/shirou/gopsutil/v4/process"
)

// TreeMemory returns the resident bytes of the child and its descendants. On Linux these are without mapped files, which the
// system can drop.
func (p *Process) TreeMemory() (bytes int64) {
	for _, member := range p.tree() {
		bytes += residentBytes(member)
	}
	return bytes
}

// KillTree is Kill for the child and its descendants. It waits up to exitTimeout until they have freed their memory.
func (p *Process) KillTree() error {
	if !p.Running() { // its id may be in use again
		return nil
	}
	descendants := p.tree()[1:]
	p.Signal(os.Kill) // first, so that it starts no others
	for _, d := range descendants {
		_ = d.Kill() // it fails if the process has ended
	}
	deadline := time.Now().Add(exitTimeout)
	tick := time.Tick(10 * time.Millisecond)
	for _, d := range descendants {
		for residentBytes(d) > 0 && time.Now().Before(deadline) {
			<-tick
		}
	}
	return p.Kill()
}

// tree returns the child, and then its descendants.
func (p *Process) tree() []*process.Process {
	children := map[int32][]*process.Process{}
	pids, _ := process.Pids() // without them only the child counts
	for _, pid := range pids {
		other := &process.Process{Pid: pid}
		if parent, err := other.Ppid(); err == nil {
			children[parent] = append(children[parent], other)
		}
	}
	tree := []*process.Process{{Pid: int32(p.Pid())}}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i].Pid]...)
		delete(children, tree[i].Pid) // reused ids could form a cycle
	}
	return tree
}

var residentLines = regexp.MustCompile(`(?m)^Rss(?:Anon|Shmem):\s*(\d+) kB`)

// residentBytes is 0 for a process that has ended.
func residentBytes(p *process.Process) (bytes int64) {
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid)); err == nil {
		for _, line := range residentLines.FindAllSubmatch(status, -1) {
			kB, _ := strconv.ParseInt(string(line[1]), 10, 64) // it has only digits
			bytes += kB << 10
		}
	} else if m, err := p.MemoryInfo(); err == nil {
		bytes = int64(m.RSS)
	}
	return bytes
}
