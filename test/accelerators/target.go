//go:build cgo && linux && amd64

package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"carillon/backend"
	"carillon/backend/xlaplugin"
	"carillon/model/steptime"
)

// target is a device that programs are compiled for.
type target struct {
	name, kind string
	bundle     xlaplugin.Bundle
	topology   string
	options    map[string]string // options for creating the topology
	env        map[string]string
	device     steptime.Device // a GPU's roofline parameters
	kernelCost func(*instruction) cost

	dir      string // directory for the programs and their compiled forms
	compiler *compiler
	programs map[string]*program
}

var targets = append(gpuTargets, &target{
	name:       "v5e",
	kind:       backend.TPU,
	bundle:     xlaplugin.TPU,
	kernelCost: v5eCost,
	topology:   "v5e:2x2",
	// Without these variables, libtpu asks Google's metadata server, writes logs to /tmp, and locks the machine's chips.
	env: map[string]string{
		"TPU_SKIP_MDS_QUERY":         "1",
		"TPU_ACCELERATOR_TYPE":       "v5litepod-4",
		"TPU_WORKER_HOSTNAMES":       "localhost",
		"TPU_LOG_DIR":                "disabled",
		"ALLOW_MULTIPLE_LIBTPU_LOAD": "1",
	},
})

// open installs the target's plugin if needed, and loads it with the settings that a real device gets.
func (t *target) open(ctx context.Context, out string) error {
	plugin, err := backend.InstallFor(ctx, t.kind, t.bundle, backend.Options{Progress: os.Stderr})
	if err != nil {
		return err
	}

	if t.kind == backend.CUDA {
		if err := loadCuDNN(ctx, plugin); err != nil {
			return err
		}
	}

	// A saved program is valid only for the same flags, and the same description of the device and its driver.
	settings := sha256.Sum256(fmt.Append(nil, os.Getenv("XLA_FLAGS"), t.options, driverSource))
	t.dir = filepath.Join(out, fmt.Sprintf("%s-%s-%.4x", t.name, t.bundle.Name(), settings))
	t.programs = map[string]*program{}
	if err := os.MkdirAll(t.dir, 0o755); err != nil {
		return err
	}

	for name, value := range t.env {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}

	t.compiler, err = openCompiler(plugin, t.topology, t.options)
	return err
}

func (t *target) path(file string) string { return filepath.Join(t.dir, file) }

// compileOrLoad compiles a program, or loads the result that an earlier run has saved.
func (t *target) compileOrLoad(name string, text []byte) (c compiled, err error) {
	if data, err := os.ReadFile(t.path(name + ".json")); err == nil && json.Unmarshal(data, &c) == nil {
		return c, nil
	}

	if err := os.WriteFile(t.path(name+".mlir"), text, 0o644); err != nil {
		return c, err
	}
	if c, err = t.compiler.compile(text); err != nil {
		return c, err
	}

	data, err := json.Marshal(c)
	if err != nil {
		return c, err
	}
	return c, os.WriteFile(t.path(name+".json"), data, 0o644)
}
