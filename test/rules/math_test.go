package rules

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// inexact matches the functions whose last bit may depend on the architecture. IEEE 754 defines the others, such as math.Sqrt.
var inexact = regexp.MustCompile(`^math\.(A?(?i:sin|cos|tan)h?|Atan2|Sincos|Cbrt|Hypot|Exp\w*|Log(10|1p|2)?|Pow|Erf\w*` +
	`|L?[gG]amma|[JY][01n])$|\.(NormFloat64|ExpFloat64|NewZipf)$`)

// mayBeInexact matches the packages that may call them, and import gonum, which does.
var mayBeInexact = regexp.MustCompile(`^(` + strings.Join([]string{
	"internal/strictmath",                 // only for cases that are exact
	"model/feature",                       // fitted classifiers are reproducible on one architecture only
	"metrics|run|study/audit|study/trial", // scores and plots, which nothing is trained on
}, "|") + `)/` +
	`|^predict/(classes|embed|entities|head|vectors)\.go$` + // predictions
	`|^eval/(task_\w+|headline|numbers|tokens)\.go$`) // their scores

func TestBitsDoNotDependOnPackageMath(t *testing.T) {
	for _, f := range goFiles() {
		if !f.isProgram() || mayBeInexact.MatchString(f.path) {
			continue
		}
		ast.Inspect(f.File, func(n ast.Node) bool {
			if x, ok := n.(*ast.SelectorExpr); ok && inexact.MatchString(types.ExprString(x)) {
				t.Errorf("%s: %s gives other bits on other architectures; use internal/strictmath", place(x), types.ExprString(x))
			}
			return true
		})
		for _, i := range f.Imports {
			if strings.HasPrefix(i.Path.Value, `"gonum.org/v1/gonum/`) {
				t.Errorf("%s: gonum gives other bits on other architectures", place(i))
			}
		}
	}
}
