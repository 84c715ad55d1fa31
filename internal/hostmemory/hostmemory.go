// Package hostmemory says how much memory this machine has. Sizes are in bytes; 0 means unknown.
package hostmemory

import (
	"math"
	"os"
	"runtime"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/process"
)

// Total returns the machine's memory, or the limit of this process's cgroup.
func Total() int64 {
	v, err := mem.VirtualMemory()
	if err != nil {
		return 0
	}
	return withinLimit(int64(v.Total), 0)
}

// Available returns how much more memory this process can allocate without swapping. If its cgroup has a memory limit,
// the result is at most that limit minus this process's usage. Other processes in the cgroup are not subtracted.
func Available() int64 {
	v, err := mem.VirtualMemory()
	if err != nil {
		return 0
	}

	self := &process.Process{Pid: int32(os.Getpid())}
	own, err := self.MemoryInfo()
	if err != nil {
		return 0
	}
	return withinLimit(int64(v.Available), int64(own.RSS))
}

// HeldByGo returns the memory that Go's runtime holds in this process, garbage included. Mapped files do not count.
func HeldByGo() int64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.Sys - stats.HeapReleased)
}

// withinLimit returns size, or what is left of the cgroup's memory limit if that is less. Containers, Slurm and
// systemd set such a limit.
func withinLimit(size, used int64) int64 {
	if limit, err := memlimit.FromCgroup(); err == nil && limit < math.MaxInt64 {
		return min(size, max(0, int64(limit)-used))
	}
	return size
}
