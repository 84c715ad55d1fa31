package subprocess

import (
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/shirou/gopsutil/v4/process"
)

// TreeMemory returns the resident bytes of the child and its descendants. On Linux these are without mapped files, which the
// system can drop.
func (p *Process) TreeMemory() (bytes int64) {
	children := map[int32][]*process.Process{}
	pids, _ := process.Pids() // without them only the child counts
	for _, pid := range pids {
		other := &process.Process{Pid: pid}
		if parent, err := other.Ppid(); err == nil {
			children[parent] = append(children[parent], other)
		}
	}
	for tree := []*process.Process{{Pid: int32(p.Pid())}}; len(tree) > 0; tree = tree[1:] {
		bytes += residentBytes(tree[0])
		tree = append(tree, children[tree[0].Pid]...)
		delete(children, tree[0].Pid) // reused ids could form a cycle
	}
	return bytes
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
