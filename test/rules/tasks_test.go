package rules

import (
	"go/ast"
	"go/token"
	"slices"
	"testing"
)

// constantsIn returns the names of the constants of a type in job/tasks/tasks.go.
func constantsIn(t *testing.T, typeName string) (names []string) {
	table := goFiles()[slices.IndexFunc(goFiles(), func(f goFile) bool { return f.path == "job/tasks/tasks.go" })]
	for _, decl := range table.Decls {
		block, ok := decl.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST || lastName(block.Specs[0].(*ast.ValueSpec).Type) != typeName {
			continue
		}
		for _, spec := range block.Specs {
			constant := spec.(*ast.ValueSpec)
			names = append(names, constant.Names[0].Name)
		}
	}
	if len(names) < 7 {
		t.Fatalf("%s has only these constants of type %s: %q", table.path, typeName, names)
	}
	return names
}

// lastName returns X for the expressions X and pkg.X, and else "".
func lastName(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		return x.Sel.Name
	}
	return ""
}

// nameInTasks returns the name in package tasks that a node of the file refers to, or "".
func (f goFile) nameInTasks(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		if f.Name.Name == "tasks" {
			return n.Name
		}
	case *ast.SelectorExpr:
		if lastName(n.X) == "tasks" {
			return n.Sel.Name
		}
	}
	return ""
}

// A new output must not fall into a branch that was written for others.
func TestSwitchesListAllOutputs(t *testing.T) {
	outputs := constantsIn(t, "Output")
	switches := 0
	for _, f := range goFiles() {
		ast.Inspect(f.File, func(n ast.Node) bool {
			statement, ok := n.(*ast.SwitchStmt)
			if !ok || !f.isProgram() {
				return true
			}
			missing := slices.Clone(outputs)
			for _, clause := range statement.Body.List {
				for _, x := range clause.(*ast.CaseClause).List {
					missing = slices.DeleteFunc(missing, func(name string) bool { return name == f.nameInTasks(x) })
				}
			}
			if len(missing) == 0 {
				switches++
			} else if len(missing) < len(outputs) {
				t.Errorf("%s: the switch has no case for %q", place(n), missing)
			}
			return true
		})
	}
	if switches == 0 {
		t.Error("no switch on tasks.Output was found")
	}
}
