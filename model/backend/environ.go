package backend

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// openMu is held while a backend is opened: from setting the environment until the
// backend has read it.
var openMu sync.Mutex

// A setting is an environment variable that changes the engine's bits, and the value to
// set; "" means unset.
type setting struct{ name, value string }

// settings returns what must be set before any backend is opened. environ is os.Environ(),
// which is searched for oneDNN's variables.
func settings(threads int, environ []string) []setting {
	pool := strconv.Itoa(threads)
	all := []setting{
		{"NPROC", pool}, // the thread pool: XLA reads both names, else it counts the host's cores
		{"PJRT_NPROC", pool},
		{"XLA_FLAGS", ""},         // fast-math, optimization levels; an unknown flag aborts the process
		{"XLA_DEBUG_OPTIONS", ""}, // the same
		{"GOMLX_FUSION", ""},      // changes the graph's operations
	}
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		// oneDNN, inside the plugin, reads instruction sets and precisions from these.
		if strings.HasPrefix(name, "ONEDNN_") || strings.HasPrefix(name, "DNNL_") {
			all = append(all, setting{name: name, value: ""})
		}
	}
	return all
}

// settings returns what must be set before the device's plugin is opened.
func (d device) settings(threads int, plugin string, environ []string) []setting {
	flags := d.flags
	if dir := cudaToolkitDir(plugin); d.kind == CUDA && dir != "" {
		flags = append(slices.Clone(flags), xlaFlag{name: "xla_gpu_cuda_data_dir", value: dir})
	}
	return append(withFlags(settings(threads, environ), flags), d.env...)
}

// FlagsEnv is the environment variable with the user's own flags for XLA. They may change the bits, so they are part of the
// fingerprint, and of the key of compiled programs.
const FlagsEnv = "CARILLON_XLA_FLAGS"

// UserFlags returns the flags in FlagsEnv, separated by single spaces.
func UserFlags() string { return strings.Join(strings.Fields(os.Getenv(FlagsEnv)), " ") }

func checkUserFlags() error {
	const prefix = "--xla_"
	for flag := range strings.FieldsSeq(UserFlags()) {
		if !strings.HasPrefix(flag, prefix) {
			return fmt.Errorf("%s has %q; expected flags of XLA, which begin with %s", FlagsEnv, flag, prefix)
		}
	}
	return nil
}

// XLAFlags returns the user's flags, if they apply to this backend.
func (c Choice) XLAFlags() string {
	if c.Kind == Go {
		return ""
	}
	return UserFlags()
}

// withFlags sets XLA_FLAGS in all and returns all. The user's flags replace those of the same name.
func withFlags(all []setting, flags []xlaFlag) []setting {
	flags = slices.DeleteFunc(slices.Clone(flags), func(f xlaFlag) bool { return strings.Contains(" "+UserFlags(), " --"+f.name+"=") })
	for i, s := range all {
		if s.name == "XLA_FLAGS" {
			all[i].value = strings.TrimSpace(text(flags) + " " + UserFlags())
		}
	}
	return all
}

// nvidiaDir returns the folder of NVIDIA's libraries that belongs to a plugin, or "". It
// is beside the plugin's Python package, as pip and the installer lay them out, or the
// plugin's own folder, as with go-xla.
func nvidiaDir(plugin string) string {
	for _, rel := range []string{"../../nvidia", "../nvidia"} {
		if dir := filepath.Join(filepath.Dir(plugin), rel); anyFile(dir, "cu*/lib") {
			return dir
		}
	}
	return ""
}

// cudaToolkitDir returns the folder of the CUDA compiler among NVIDIA's wheels, or "" if
// XLA must use the system's.
func cudaToolkitDir(plugin string) string {
	dir := nvidiaDir(plugin)
	if dir == "" || !anyFile(dir, "cu13/nvvm/libdevice/*") {
		return ""
	}
	return filepath.Join(dir, "cu13")
}

// applied holds what setEnvironment has set, so that opening a second backend does not
// report the first one's settings as overridden. Guarded by openMu.
var applied = map[string]string{}

// setEnvironment applies the settings to this process and those that it starts, and logs
// the user's values that it overrides.
func setEnvironment(all []setting, log *slog.Logger) error {
	for _, s := range all {
		if had := os.Getenv(s.name); had != "" && had != s.value && had != applied[s.name] {
			log.Warn("environment variable overridden: it can change the results", "name", s.name, "was", had, "now", s.value)
		}
		if err := s.apply(); err != nil {
			return fmt.Errorf("set environment variable %s: %w", s.name, err)
		}
		applied[s.name] = s.value
	}
	return nil
}

func (s setting) apply() error {
	if s.value == "" {
		return os.Unsetenv(s.name)
	}
	return os.Setenv(s.name, s.value)
}

// An xlaFlag is an XLA flag and the reason why it is set. docs/reference/backends.md has the same
// table.
type xlaFlag struct{ name, value, reason string }

// cudaFlags make a GPU give the same bits in every run and process. XLA aborts a process
// whose XLA_FLAGS has an unknown flag; the trial reports that as the reason.
//
// The trial also checks that the flags work and that the numbers are right under them:
// XLA's deterministic scatter has given wrong values before.
var cudaFlags = []xlaFlag{
	{
		"xla_gpu_deterministic_ops", "true",
		"no sums by atomic additions, whose order differs from run to run: scatter and reductions use another algorithm, or fail",
	},
	{"xla_gpu_autotune_level", "0", "no kernel is chosen by measured time, which differs between processes"},
	{
		"xla_gpu_enable_command_buffer", "",
		"no CUDA graphs: all blocks share a program, so each run has other addresses, and XLA would capture the graph again",
	},
}

// text returns flags in the format of XLA_FLAGS.
func text(flags []xlaFlag) string {
	var args []string
	for _, f := range flags {
		value := f.value
		if strings.ContainsAny(value, " \t") { // as in the path of a home directory
			value = strconv.Quote(value)
		}
		args = append(args, "--"+f.name+"="+value)
	}
	return strings.Join(args, " ")
}
