// Package hostmemory says how much memory this machine has. Sizes are in bytes; 0 means unknown.
package hostmemory

import (
	"os"
	"strconv"
	"strings"

	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/process"
)

// Total returns the machine's memory, or the limit of this process's container.
func Total() int64 {
	v, err := mem.VirtualMemory()
	if err != nil {
		return 0
	}
	return withinLimit(int64(v.Total), 0)
}

// Available returns how much more this process can take without swapping. In a container it
// counts only this process against the limit.
func Available() int64 {
	v, err := mem.VirtualMemory()
	if err != nil {
		return 0
	}
	own, err := (&process.Process{Pid: int32(os.Getpid())}).MemoryInfo()
	if err != nil {
		return 0
	}
	return withinLimit(int64(v.Available), int64(own.RSS))
}

// withinLimit returns size, or what is left of the container's limit if that is less.
func withinLimit(size, used int64) int64 {
	for _, file := range []string{"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"} {
		text, _ := os.ReadFile(file)
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && limit > 0 {
			size = min(size, max(0, limit-used))
		}
	}
	return size
}
