package rules

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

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
