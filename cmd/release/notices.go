package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"carillon/internal/durable"
)

const preamble = `Carillon contains the Go standard library and the Go modules below, unmodified. The source code of each
is available from its own project, and with: go mod download MODULE@VERSION

Portions of this software are copyright (c) The FreeType Project (www.freetype.org). All rights reserved.

The programs for Linux are linked by Zig, and may contain parts of its compiler runtime (MIT license,
copyright (c) Zig contributors). XLA's plugins and NVIDIA's libraries are not part of this release.
`

// platforms are the settings of the builds in deploy/release/goreleaser.yaml.
var platforms = []string{
	"GOOS=linux GOARCH=amd64 CGO_ENABLED=1",
	"GOOS=linux GOARCH=arm64 CGO_ENABLED=1",
	"GOOS=darwin GOARCH=arm64 CGO_ENABLED=0",
}

// module is a Go module that is linked into the program.
type module struct {
	dir string

	// searchDirs are the directories to search for license files: each linked package, its parents within the module,
	// and the module's subdirectory "licenses".
	searchDirs map[string]bool
}

// linkedModules returns the modules of the program on all platforms, by MODULE@VERSION.
func linkedModules() (map[string]module, error) {
	const format = `{{if .Standard}}std|{{.Root}}|{{.Root}}
{{else if not .Module.Main}}{{.Module.Path}}@{{.Module.Version}}|{{.Module.Dir}}|{{.Dir}}
{{end}}`

	all := map[string]module{}
	for _, platform := range platforms {
		list := exec.Command("go", "list", "-deps", "-f", format, "carillon/cmd/carillon")
		list.Env = append(os.Environ(), strings.Fields(platform)...)
		list.Stderr = os.Stderr
		out, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("go list for %s: %w", platform, err)
		}

		for line := range strings.Lines(string(out)) {
			fields := strings.Split(strings.TrimSpace(line), "|")
			name := fields[0]
			dir := fields[1]
			packageDir := fields[2]

			if _, ok := all[name]; !ok {
				all[name] = module{dir: dir, searchDirs: map[string]bool{filepath.Join(dir, "licenses"): true}}
			}
			for sub := packageDir; strings.HasPrefix(sub, dir); sub = filepath.Dir(sub) {
				all[name].searchDirs[sub] = true
			}
		}
	}
	return all, nil
}

// legalFile matches paths such as /LICENSE.md, /COPYING and /NOTICE, and every file in a directory "licenses".
var legalFile = regexp.MustCompile(`(?i)/((un)?licen[cs]e|copying|notice|patents)[^/]*$|/licenses/[^/]*$`)

// legalFiles returns the paths of the module's licenses and notices.
func (m module) legalFiles() (paths []string) {
	for _, dir := range slices.Sorted(maps.Keys(m.searchDirs)) {
		entries, _ := os.ReadDir(dir) // Most modules have no directory "licenses".
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if !e.IsDir() && legalFile.MatchString(path) && filepath.Ext(path) != ".go" {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// notices returns the text of the third-party notices. A module without a license is an error.
func notices() ([]byte, error) {
	modules, err := linkedModules()
	if err != nil {
		return nil, err
	}

	text := bytes.NewBufferString(preamble)
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		files := modules[name].legalFiles()
		if len(files) == 0 {
			return nil, fmt.Errorf("%s has no license file in %s", name, modules[name].dir)
		}

		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			if !utf8.Valid(content) {
				content, _ = charmap.ISO8859_1.NewDecoder().Bytes(content) // Every byte is valid in Latin-1.
			}
			fmt.Fprintf(text, "\n======== %s%s\n\n%s", name, strings.TrimPrefix(file, modules[name].dir), content)
		}
	}
	return text.Bytes(), nil
}

func writeNotices(dir string) error {
	text, err := notices()
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, "THIRD_PARTY_NOTICES"), text, 0o644)
}
