package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// All paths in these tests are relative to the repository's root.
func TestMain(m *testing.M) {
	must(0, os.Chdir("../.."))
	m.Run()
}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// repositoryFiles returns the paths of all files outside test data and ignored folders. Because it opens every folder,
// go test notices a new file, and does not use a cached result.
var repositoryFiles = sync.OnceValue(func() (paths []string) {
	must(0, os.Chdir(must(os.Getwd()))) // go test has not seen the change in TestMain, and would watch the wrong files
	must(0, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			paths = append(paths, filepath.ToSlash(path))
		case path == ".git" || path == "out" || path == "runs" || d.Name() == "testdata":
			return fs.SkipDir
		}
		return nil
	}))
	return paths
})

// goFile is a parsed source file.
type goFile struct {
	path, text string
	*ast.File
}

var positions = token.NewFileSet()

var goFiles = sync.OnceValue(func() (files []goFile) {
	for _, path := range repositoryFiles() {
		if strings.HasSuffix(path, ".go") {
			text := string(must(os.ReadFile(path)))
			files = append(files, goFile{path, text, must(parser.ParseFile(positions, path, text, parser.ParseComments))})
		}
	}
	return files
})

// isProgram reports whether the file is neither a test nor a test harness.
func (f goFile) isProgram() bool {
	return !strings.HasSuffix(f.path, "_test.go") && !strings.Contains(f.path, "test/") && !strings.Contains(f.path, "testtool/")
}

// place returns "file:line:column".
func place(n ast.Node) token.Position { return positions.Position(n.Pos()) }
