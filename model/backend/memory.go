package backend

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// driverTimeout is how long nvidia-smi may take.
const driverTimeout = 10 * time.Second

// DeviceBytes returns the memory of the first device of a kind, the one that nodes use,
// according to nvidia-smi. It is 0 if unknown, as for every kind but CUDA.
func DeviceBytes(ctx context.Context, kind string) int64 {
	if kind != CUDA {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "nvidia-smi", "--query-gpu=memory.total", "--format=csv,noheader,nounits").Output()
	if err != nil {
		return 0
	}
	return firstMebibytes(string(out))
}

// firstMebibytes returns the first line of nvidia-smi's output, which is in MiB, in bytes.
func firstMebibytes(out string) int64 {
	line, _, _ := strings.Cut(out, "\n")
	n, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
	if err != nil || n < 0 { // "[N/A]": the device shares the host's memory
		return 0
	}
	return n << 20
}

// tunablesVar holds the C library's settings, which it reads when a process starts.
const tunablesVar = "GLIBC_TUNABLES"

// tunables make the C library's malloc suit XLA, which frees its memory after each program. By default malloc gives that
// back to the system, which clears other memory for the next one, page by page: a quarter of a step of full fine-tuning.
var tunables = []string{
	"glibc.malloc.mmap_threshold=33554432",  // blocks of up to 32 MiB are used again
	"glibc.malloc.trim_threshold=134217728", // and up to 128 MiB of them are kept
	"glibc.malloc.hugetlb=1",                // huge pages for the rest (glibc 2.35 and later)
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
