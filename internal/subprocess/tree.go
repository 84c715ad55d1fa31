package subprocess

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/shirou/gopsutil/v4/process"
)

// TreeMemory returns the resident bytes of the child and its descendants. On Linux it excludes mapped files,
// which the system can drop from memory.
func (p *Process) TreeMemory() (bytes int64) {
	for _, member := range p.tree() {
		bytes += residentBytes(member)
	}
	return bytes
}

// KillTree kills the child and its descendants. It waits up to exitTimeout until they have freed their memory.
func (p *Process) KillTree() error {
	// If the child has ended, its PID may have been reused, so the tree could be that of an unrelated process.
	if !p.Running() {
		return nil
	}

	descendants := p.tree()[1:]

	// Kill the child first, so that it starts no further processes.
	p.Signal(os.Kill)
	for _, d := range descendants {
		_ = d.Kill() // The process may have ended already.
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
	pids, _ := process.Pids() // If the processes cannot be listed, the tree has only the child.
	for _, pid := range pids {
		other := &process.Process{Pid: pid}
		if parent, err := other.Ppid(); err == nil {
			children[parent] = append(children[parent], other)
		}
	}

	tree := []*process.Process{{Pid: int32(p.Pid())}}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i].Pid]...)
		delete(children, tree[i].Pid) // Visit each PID only once: reused PIDs could make the parent links form a cycle.
	}
	return tree
}

var residentLines = regexp.MustCompile(`(?m)^Rss(?:Anon|Shmem):\s*(\d+) kB`)

// residentBytes returns the resident memory of a process, or 0 if the process has ended.
func residentBytes(p *process.Process) (bytes int64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
	if err != nil {
		// Only Linux has /proc/PID/status. Elsewhere, fall back to the total RSS.
		info, err := p.MemoryInfo()
		if err != nil {
			return 0
		}
		return int64(info.RSS)
	}

	for _, line := range residentLines.FindAllSubmatch(status, -1) {
		kB, _ := strconv.ParseInt(string(line[1]), 10, 64) // The pattern matches only digits.
		bytes += kB << 10
	}
	return bytes
}
