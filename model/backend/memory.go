package backend

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"runtime"
	"strings"

	"github.com/dustin/go-humanize"
)

// MemoryEnv is the environment variable that limits how much of a device's memory is used, as in 20GB. It is also the
// size of the fake GPU.
const MemoryEnv = "CARILLON_DEVICE_MEMORY"

// memoryFromEnv returns the value of MemoryEnv in bytes, or 0.
func memoryFromEnv() (int64, error) {
	text := os.Getenv(MemoryEnv)
	if text == "" {
		return 0, nil
	}
	bytes, err := humanize.ParseBytes(text)
	if err != nil || bytes < 1000 || bytes > math.MaxInt64 {
		return 0, fmt.Errorf("%s is %q; expected a size with its unit, such as 20GB", MemoryEnv, text)
	}
	return int64(bytes), nil
}

// lesserLimit returns the smaller of two limits, of which 0 is none.
func lesserLimit(a, b int64) int64 { return cmp.Or(min(a, b), a, b) }

// tunablesVar holds the C library's settings, which it reads when a process starts.
const tunablesVar = "GLIBC_TUNABLES"

// tunables make the C library's malloc suit XLA, which frees its memory after each program. By default malloc gives that
// back to the system, which clears other memory for the next one, page by page: a quarter of a step of full fine-tuning.
var tunables = []string{
	"glibc.malloc.mmap_threshold=33554432",  // blocks of up to 32 MiB are used again
	"glibc.malloc.trim_threshold=134217728", // and up to 128 MiB of them are kept
	"glibc.malloc.hugetlb=1",                // huge pages for the rest (glibc 2.35 and later)
	// Each arena keeps its own free blocks. With the usual one for each thread, that was 0.5 GB on two cores.
	fmt.Sprint("glibc.malloc.arena_max=", max(1, runtime.NumCPU()/2)),
}

// MallocEnv returns what to add to the environment of a process that trains. It keeps the tunables that the user
// has set.
func MallocEnv() []string {
	all := os.Getenv(tunablesVar)
	for _, t := range tunables {
		if name, _, _ := strings.Cut(t, "="); !strings.Contains(all, name+"=") {
			all += ":" + t
		}
	}
	return []string{tunablesVar + "=" + strings.TrimPrefix(all, ":")}
}
