package export

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"carillon/internal/durable"
	"carillon/internal/hub"
)

// publish creates the directory out atomically, with the contents that fill writes. If that directory already
// contains files, it is replaced only if checkIsExport returns nil for it.
func publish(out string, checkIsExport func(dir string) error, fill func(dir string) error) error {
	if err := checkReplaceable(out, checkIsExport); err != nil {
		return err
	}
	return durable.ReplaceDir(out, fill)
}

// checkReplaceable returns an error if out exists and must not be replaced.
func checkReplaceable(out string, checkIsExport func(dir string) error) error {
	info, err := os.Stat(out)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is a file; name a directory for the export", out)
	}

	entries, err := os.ReadDir(out)
	if err != nil {
		return err
	}
	if len(entries) == 0 {
		return nil
	}

	if err := checkIsExport(out); err != nil {
		return fmt.Errorf("%s contains something other than an earlier export (%w); name another directory", out, err)
	}
	return nil
}

// checkOnlyFiles returns an error if dir contains anything but regular files with known names. Subdirectories are
// allowed for chat templates and for sentence-transformers modules.
func checkOnlyFiles(dir string, known func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, e := range entries {
		subdir := filepath.Join(dir, e.Name())
		if e.IsDir() && known(e.Name()) && isTemplatesDir(subdir) {
			continue
		}
		if e.IsDir() && isModuleDir(subdir) {
			continue
		}

		if !e.Type().IsRegular() || !known(e.Name()) {
			return fmt.Errorf("%s is not part of an export", e.Name())
		}
	}
	return nil
}

// isTemplatesDir reports whether dir is the directory of chat templates, and contains nothing else.
func isTemplatesDir(dir string) bool {
	return filepath.Base(dir) == hub.TemplatesDir && checkOnlyFiles(dir, isTemplateFile) == nil
}

// isModuleDir reports whether dir is named like a sentence-transformers module, and contains only a module's files.
func isModuleDir(dir string) bool {
	isModuleFile := func(name string) bool { return hub.IsModuleFile(filepath.Base(dir) + "/" + name) }

	// Any module may have a config.json, so asking about that file tests only the directory's name.
	hasModuleName := isModuleFile(configFile)
	return hasModuleName && checkOnlyFiles(dir, isModuleFile) == nil
}
