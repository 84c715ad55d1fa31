package rules

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// taskFiles may name a task: its row, and the files of its encoding, its loss and its scores.
var taskFiles = regexp.MustCompile(`^(job/tasks\.go|objectives/\w+\.go|(data|eval)/task_\w+\.go)$`)

// recordTypes are the files with values of a dataset's key type. Some are spelled like the task that they suggest. So is an
// object of OpenAI's API.
var recordTypes = []string{"data/schema/schema.go", "data/records/conll.go", "serve/predict.go"}

// constantsIn returns the names and the quoted values of the constants of a type in job/tasks.go.
func constantsIn(t *testing.T, typeName string) (names, values []string) {
	table := goFiles()[slices.IndexFunc(goFiles(), func(f goFile) bool { return f.path == "job/tasks.go" })]
	for _, decl := range table.Decls {
		block, ok := decl.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST || lastName(block.Specs[0].(*ast.ValueSpec).Type) != typeName {
			continue
		}
		for _, spec := range block.Specs {
			constant := spec.(*ast.ValueSpec)
			names = append(names, constant.Names[0].Name)
			for _, value := range constant.Values {
				if literal, ok := value.(*ast.BasicLit); ok {
					values = append(values, must(strconv.Unquote(literal.Value)))
				}
			}
		}
	}
	if len(names) < 7 {
		t.Fatalf("%s has only these constants of type %s: %q", table.path, typeName, names)
	}
	return names, values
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

// nameInJob returns the name in package job that a node of the file refers to, or "".
func (f goFile) nameInJob(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		if f.Name.Name == "job" {
			return n.Name
		}
	case *ast.SelectorExpr:
		if lastName(n.X) == "job" {
			return n.Sel.Name
		}
	}
	return ""
}

// Code that branches on a task's name must be revisited for each new task, and nothing says where it is.
func TestOnlyATasksOwnFilesNameIt(t *testing.T) {
	names, values := constantsIn(t, "Task")
	for _, f := range goFiles() {
		if !f.isProgram() || taskFiles.MatchString(f.path) {
			continue
		}
		ast.Inspect(f.File, func(n ast.Node) bool {
			if field, ok := n.(*ast.Field); ok && field.Tag != nil {
				return false // a JSON key
			}
			if name := f.nameInJob(n); slices.Contains(names, name) {
				t.Errorf("%s names the task %s; ask for a property of job.Task instead", place(n), name)
			}
			literal, ok := n.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING || slices.Contains(recordTypes, f.path) {
				return true
			}
			if slices.Contains(values, must(strconv.Unquote(literal.Value))) {
				t.Errorf("%s names the task %s; ask for a property of job.Task instead", place(n), literal.Value)
			}
			return true
		})
	}
}

// A new output must not fall into a branch that was written for others.
func TestSwitchesListAllOutputs(t *testing.T) {
	outputs, _ := constantsIn(t, "Output")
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
					missing = slices.DeleteFunc(missing, func(name string) bool { return name == f.nameInJob(x) })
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
		t.Error("no switch on job.Output was found")
	}
}
