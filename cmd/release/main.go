// Command release writes the files that accompany the program in a release: third-party notices, shell completions, man pages
// and the metadata of the Python wheel. `make release` runs it.
//
//	release DIR VERSION
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/spf13/cobra/doc"

	"carillon/backend/xlaplugin"
	"carillon/cmd/internal/cli"
	"carillon/internal/durable"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: release DIR VERSION")
	}
	dir := os.Args[1]
	version := os.Args[2]

	// writeManuals must come last, because it clears the environment.
	err := errors.Join(os.MkdirAll(dir, 0o755), writeNotices(dir), writeWheelMetadata(dir, version), writeManuals(dir, version))
	if err != nil {
		log.Fatal(err)
	}
}

// writeManuals writes the completions and the man pages, whose date is SOURCE_DATE_EPOCH. It clears all other
// environment variables, because their values would appear as the defaults of flags.
func writeManuals(dir, version string) error {
	man := filepath.Join(dir, "man")
	completions := filepath.Join(dir, "completions")

	date := os.Getenv("SOURCE_DATE_EPOCH")
	os.Clearenv()
	err := errors.Join(os.Setenv("SOURCE_DATE_EPOCH", date), os.Setenv("HOME", "~"),
		os.MkdirAll(man, 0o755), os.MkdirAll(completions, 0o755))
	if err != nil {
		return err
	}

	root := cli.Carillon()
	root.DisableAutoGenTag = true
	return errors.Join(
		doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Carillon " + version}, man),
		root.GenBashCompletionFileV2(filepath.Join(completions, "carillon.bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, "_carillon")),
		root.GenFishCompletionFile(filepath.Join(completions, "carillon.fish"), true),
	)
}

// writeWheelMetadata writes the file METADATA (https://packaging.python.org/specifications/core-metadata/).
func writeWheelMetadata(dir, version string) error {
	plugin, err := xlaplugin.CPU("linux", "amd64")
	if err != nil {
		return err
	}

	text := fmt.Sprintf("Metadata-Version: 2.1\nName: carillon\nVersion: %s\nSummary: %s\nRequires-Dist: %s\n",
		version, cli.Carillon().Short, plugin.Requirement())
	return durable.WriteFile(filepath.Join(dir, "METADATA"), []byte(text), 0o644)
}
