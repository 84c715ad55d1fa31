// Command demodata makes the data of the small demo from a tree of Go source, as JSON lines on standard output.
//
//	demodata comments DIR    each exported declaration as a prompt, and the first sentence of its comment
//	demodata source DIR      each file as a text
//
// demo/base/README.md says how they are used.
package main

import (
	"encoding/json"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/printer"
	"go/token"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

type record map[string]string

var readers = map[string]func(path string) ([]record, error){"comments": comments, "source": source}

func main() {
	if len(os.Args) != 3 || readers[os.Args[1]] == nil {
		log.Fatal("usage: demodata comments|source DIR")
	}
	if err := write(os.Args[2], readers[os.Args[1]]); err != nil {
		log.Fatal(err)
	}
}

// write prints the records of the Go files below root, except for tests.
func write(root string, read func(string) ([]record, error)) error {
	out := json.NewEncoder(os.Stdout)
	out.SetEscapeHTML(false)

	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{"cmd", "vendor", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}

		records, err := read(path)
		for _, r := range records {
			if err := out.Encode(r); err != nil {
				return err
			}
		}
		return err
	})
}

func source(path string) ([]record, error) {
	text, err := os.ReadFile(path)
	return []record{{"text": string(text)}}, err
}

func comments(path string) (all []record, err error) {
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
	if err != nil {
		return nil, err
	}

	for _, d := range f.Decls {
		if head, comment := declaration(d); head != "" && comment != nil {
			all = append(all, record{"prompt": head + "\n//", "completion": " " + new(doc.Package).Synopsis(comment.Text())})
		}
	}
	return all, nil
}

// declaration returns an exported function or struct without its body, and its comment.
func declaration(d ast.Decl) (head string, comment *ast.CommentGroup) {
	if f, ok := d.(*ast.FuncDecl); ok && f.Name.IsExported() {
		var b strings.Builder
		// Writing to a Builder cannot fail.
		_ = printer.Fprint(&b, token.NewFileSet(), &ast.FuncDecl{Recv: f.Recv, Name: f.Name, Type: f.Type})
		return b.String(), f.Doc
	}

	if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.TYPE && len(g.Specs) == 1 {
		t := g.Specs[0].(*ast.TypeSpec)
		if _, isStruct := t.Type.(*ast.StructType); isStruct && t.Name.IsExported() {
			return "type " + t.Name.Name + " struct", g.Doc
		}
	}
	return "", nil
}
