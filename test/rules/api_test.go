package rules

import (
	"go/importer"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// compiled imports the root package and its dependencies from the compiler's export data.
var compiled = sync.OnceValue(func() types.Importer {
	goFiles() // go test does not know what go list reads
	list := must(exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", ".").Output())

	files := map[string]string{}
	for line := range strings.Lines(string(list)) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[pkg] = file
	}
	return importer.ForCompiler(positions, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(files[pkg]) })
})

// Another module cannot name a type from an internal directory, so it could neither build one nor implement an interface
// that mentions it.
func TestLibrariesExposeNoInternalType(t *testing.T) {
	seen := map[types.Type]bool{}

	var visit func(path string, typ types.Type)
	visit = func(path string, typ types.Type) {
		for _, named := range ourTypesIn(typ) {
			if strings.Contains(named.Obj().Pkg().Path(), "/internal/") {
				t.Errorf("%s exposes %s", path, named)
				continue
			}
			if seen[named] {
				continue
			}
			seen[named] = true

			visit(path+" > "+named.Obj().Name(), named.Underlying())
			for method := range named.Methods() {
				if method.Exported() {
					visit(path+" > "+method.Name(), method.Type())
				}
			}
		}
	}

	for _, pkg := range []string{"allreduce", "shard", "methods", "checkpoint", "objstore"} {
		scope := must(compiled().Import("carillon/" + pkg)).Scope()
		for _, name := range scope.Names() {
			if object := scope.Lookup(name); object.Exported() {
				visit(pkg+"."+name, object.Type())
			}
		}
	}
}

var (
	stableRow  = regexp.MustCompile("(?m)^\\| `(\\w+)` \\|(.*)")
	quotedName = regexp.MustCompile("`(\\w+)`")
)

// The fields and methods that stability.md lists must exist. A struct that they mention needs its own row, or the promise
// would silently extend to all that can be reached through it.
func TestTheStableAPIIsAsDocumented(t *testing.T) {
	root := must(compiled().Import("carillon"))
	rows := stableRow.FindAllStringSubmatch(string(must(os.ReadFile("docs/reference/stability.md"))), -1)
	if len(rows) == 0 {
		t.Fatal("stability.md lists no types")
	}

	listed := map[types.Type]string{}
	for _, row := range rows {
		object := root.Scope().Lookup(row[1])
		if object == nil {
			t.Fatalf("the root package has no type %s", row[1])
		}
		listed[types.Unalias(object.Type())] = row[2]
	}

	for typ, members := range listed {
		for _, name := range quotedName.FindAllStringSubmatch(members, -1) {
			member, _, _ := types.LookupFieldOrMethod(typ, true, root, name[1])
			if member == nil {
				t.Errorf("%s has no field or method %s", typ, name[1])
				continue
			}

			for _, named := range ourTypesIn(member.Type()) {
				if _, isStruct := named.Underlying().(*types.Struct); isStruct && listed[named] == "" {
					t.Errorf("%s.%s mentions %s, which stability.md does not list", typ, name[1], named)
				}
			}
		}
	}
}

// ourTypesIn returns this module's named types from which a type is composed, as far as another package can see them.
func ourTypesIn(typ types.Type) (found []*types.Named) {
	add := func(part types.Type) { found = append(found, ourTypesIn(part)...) }

	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		if pkg := typ.Obj().Pkg(); pkg != nil && folderOf(pkg.Path()) == "carillon" {
			found = append(found, typ)
		}
		for argument := range typ.TypeArgs().Types() {
			add(argument)
		}
	case *types.Map:
		add(typ.Key())
		add(typ.Elem())
	case interface{ Elem() types.Type }: // pointers, slices, arrays and channels
		add(typ.Elem())
	case *types.Signature:
		add(typ.Params())
		add(typ.Results())
	case *types.Tuple:
		for v := range typ.Variables() {
			add(v.Type())
		}
	case *types.Struct:
		for field := range typ.Fields() {
			if field.Exported() || field.Embedded() {
				add(field.Type())
			}
		}
	case *types.Interface:
		for method := range typ.Methods() {
			if method.Exported() {
				add(method.Type())
			}
		}
	}
	return found
}
