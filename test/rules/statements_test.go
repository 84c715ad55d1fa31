package rules

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns is the longest line of code. A tab counts as four columns.
const maxColumns = 140

// A string that cannot be broken, such as the lines of a raw string, is data and not code.
func TestLinesAreShort(t *testing.T) {
	for _, f := range goFiles() {
		isData := map[int]bool{}
		ast.Inspect(f.File, func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok && strings.Contains(literal.Value, "\n") {
				for line := place(n).Line; line <= positions.Position(n.End()).Line; line++ {
					isData[line] = true
				}
			}
			return true
		})
		for i, line := range strings.Split(f.text, "\n") {
			columns := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
			if columns > maxColumns && !isData[i+1] {
				t.Errorf("%s:%d has %d columns, want at most %d", f.path, i+1, columns, maxColumns)
			}
		}
	}
}

// The statement before the semicolon of an if or a switch must compute what the condition tests. Anything else hides a
// statement where a reader does not look for one.
func TestInitStatementsBelongToTheirCondition(t *testing.T) {
	for _, f := range goFiles() {
		ast.Inspect(f.File, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.IfStmt:
				checkInit(t, n.Init, n.Cond)
			case *ast.SwitchStmt:
				tested := []ast.Expr{n.Tag}
				for _, clause := range n.Body.List {
					tested = append(tested, clause.(*ast.CaseClause).List...)
				}
				checkInit(t, n.Init, tested...)
			}
			return true
		})
	}
}

func checkInit(t *testing.T, init ast.Stmt, tested ...ast.Expr) {
	if init == nil {
		return
	}
	if assignment, ok := init.(*ast.AssignStmt); ok {
		for _, variable := range assignment.Lhs {
			if slices.ContainsFunc(tested, func(x ast.Expr) bool { return hasPart(x, variable) }) {
				return
			}
		}
	}
	t.Errorf("%s: the condition does not test what this statement assigns; give the statement its own line", place(init))
}

// hasPart reports whether an expression has another one as a part.
func hasPart(whole, part ast.Expr) (found bool) {
	if whole == nil {
		return false
	}
	ast.Inspect(whole, func(n ast.Node) bool {
		x, ok := n.(ast.Expr)
		found = found || ok && types.ExprString(x) == types.ExprString(part)
		return !found
	})
	return found
}

// errorName matches a variable that holds an error, or a function with effects that returns one.
var errorName = regexp.MustCompile(`^[eE]rr|Err(or)?s?$|^(?i:close|write|remove|sync|flush|save|copy|rename|mkdir|chmod|free)`)

// cmp.Or(err, f()) reads as if f ran only without an error, but Go evaluates all arguments. Write an if, or errors.Join
// if f must run in any case.
func TestNoCallsInAnOrOfErrors(t *testing.T) {
	isError := func(x ast.Expr) bool {
		if call, ok := x.(*ast.CallExpr); ok {
			x = call.Fun
		}
		return errorName.MatchString(lastName(x))
	}
	for _, f := range goFiles() {
		ast.Inspect(f.File, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || types.ExprString(call.Fun) != "cmp.Or" {
				return true
			}
			if slices.ContainsFunc(call.Args, isError) && slices.ContainsFunc(call.Args[1:], hasEffects) {
				t.Errorf("%s: cmp.Or always makes this call, even after an error", place(call))
			}
			return true
		})
	}
}

// pureCall is a call that only reads or makes an error.
var pureCall = regexp.MustCompile(`^(Err|Cause|New|Errorf)$`)

func hasEffects(x ast.Expr) bool {
	call, ok := x.(*ast.CallExpr)
	return ok && !pureCall.MatchString(lastName(call.Fun))
}
