package nvidia

import (
	"context"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/backend/xlaplugin"
	"carillon/internal/subprocess"
)

// SMIDevice is a GPU as nvidia-smi describes it.
type SMIDevice struct {
	Name       string
	Capability float64 // the compute capability, such as 8.9; 0: not known
	Memory     int64   // in bytes; 0: not known
	Driver     string
}

// smiTimeout limits how long nvidia-smi may run, because a hung GPU makes it hang too.
const smiTimeout = 20 * time.Second

// List returns all GPUs of this machine, also those that CUDA_VISIBLE_DEVICES hides. It returns none if nvidia-smi is
// missing, and an error with its message if it fails.
func List(ctx context.Context) ([]SMIDevice, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, smiTimeout, fmt.Errorf("no answer within %v", smiTimeout))
	defer cancel()

	const query = "--query-gpu=name,compute_cap,memory.total,driver_version"

	// GKE and WSL 2 install nvidia-smi in directories that may not be in PATH, so try those too.
	for _, program := range []string{"nvidia-smi", "/usr/local/nvidia/bin/nvidia-smi", "/usr/lib/wsl/lib/nvidia-smi"} {
		var stdout, stderr strings.Builder
		command := subprocess.Command{
			Args:         []string{program, query, "--format=csv,noheader,nounits"},
			Stdout:       &stdout,
			Stderr:       &stderr,
			AbandonAfter: time.Second, // A process that hangs in the driver cannot be killed.
		}
		child, err := command.Start()
		if err != nil {
			continue // The program could not be run from this path.
		}

		if err := child.Wait(ctx, nil); err != nil {
			return nil, fmt.Errorf("nvidia-smi: %w", err)
		}
		if err := child.Err(); err != nil {
			words := strings.Fields(stdout.String() + stderr.String())
			return nil, fmt.Errorf("nvidia-smi: %w: %s", err, strings.Join(words, " "))
		}
		return parseList(stdout.String()), nil
	}
	return nil, nil
}

func parseList(text string) (all []SMIDevice) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord = 4
	r.TrimLeadingSpace = true
	rows, _ := r.ReadAll() // An unknown format gives no rows.

	for _, row := range rows {
		capability, _ := strconv.ParseFloat(row[1], 64) // "[N/A]" gives 0.
		mebibytes, _ := strconv.ParseUint(row[2], 10, 32)
		all = append(all, SMIDevice{Name: row[0], Capability: capability, Memory: int64(mebibytes) << 20, Driver: row[3]})
	}
	return all
}

var driverVersion = regexp.MustCompile(`\b\d{3}\.\d+(\.\d+)?`)

// DriverVersion returns the version of NVIDIA's kernel module, or "" if it is not known. root is the directory
// that contains sys and proc, normally "/".
func DriverVersion(root string) string {
	// Try /proc as well as /sys, because the file in /sys does not exist in a gVisor sandbox.
	for _, file := range []string{"sys/module/nvidia/version", "proc/driver/nvidia/version"} {
		text, _ := os.ReadFile(filepath.Join(root, file))
		if version := driverVersion.Find(text); version != nil {
			return string(version)
		}
	}
	return ""
}

// brokenDriver matches the errors of nvidia-smi that mean that CUDA will fail too.
var brokenDriver = regexp.MustCompile(`version mismatch|couldn't communicate with the NVIDIA driver`)

// Check returns an error if the version of XLA's CUDA plugin that Carillon pins cannot work on this machine: the
// driver is broken or too old, or every GPU is too old. This saves the user a useless download of 2 GB. root is the
// directory that contains sys and proc, normally "/".
func Check(ctx context.Context, root string) error {
	gpus, err := List(ctx)
	if err != nil && brokenDriver.MatchString(err.Error()) {
		return fmt.Errorf("NVIDIA's driver does not work: %w; after an upgrade of the driver, reboot", err)
	}

	driver := DriverVersion(root)
	if len(gpus) > 0 {
		driver = gpus[0].Driver

		mayWork := func(g SMIDevice) bool { return checkCapability(g.Name, g.Capability) == nil }
		if !slices.ContainsFunc(gpus, mayWork) {
			return checkCapability(gpus[0].Name, gpus[0].Capability)
		}
	}

	major, _, _ := strings.Cut(driver, ".")
	if n, err := strconv.Atoi(major); err == nil && n < xlaplugin.MinCUDADriver {
		return oldDriverError("is " + driver)
	}
	return nil
}

// checkCapability returns an error if a GPU is too old for the pinned plugin. An unknown capability, 0, passes.
func checkCapability(name string, capability float64) error {
	if capability == 0 || capability >= xlaplugin.MinComputeCapability {
		return nil
	}
	return fmt.Errorf("the %s has compute capability %.1f; CUDA 13 needs %.1f or later, such as a T4, L4, A100 or H100",
		name, capability, xlaplugin.MinComputeCapability)
}

// oldDriverError returns the error for a driver that is too old for the pinned plugin. fact completes the sentence
// "NVIDIA's driver ...".
func oldDriverError(fact string) error {
	return fmt.Errorf("NVIDIA's driver %s; CUDA 13 needs driver %d or later. Upgrade it, or name your own plugin as cuda:FILE",
		fact, xlaplugin.MinCUDADriver)
}
