package recipe

import (
	"fmt"

	"go.yaml.in/yaml/v4"
)

// These limits apply to all that a recipe's YAML aliases (*name) stand for. Aliases of aliases multiply, so a small recipe could
// otherwise exhaust the memory ("billion laughs"). docs/reference/datasets.md lists them.
const (
	maxAliasedNodes = 100_000
	maxAliasedBytes = 16 << 20
)

// checkAliases returns an error if the aliases of a document expand beyond the limits. An alias inside its own anchor does.
func checkAliases(document *yaml.Node) error {
	var e expansion
	return e.visitWritten(document)
}

// expansion counts what aliases stand for.
type expansion struct {
	nodes, bytes int
}

// visitWritten expands each alias that is written in a tree.
func (e *expansion) visitWritten(n *yaml.Node) error {
	if n.Kind == yaml.AliasNode && !e.fits(n) {
		return fmt.Errorf("line %d: aliases such as *%.40s expand to more than %d keys and values or %d MiB, the limit",
			n.Line, n.Value, maxAliasedNodes, maxAliasedBytes>>20)
	}

	for _, child := range n.Content {
		if err := e.visitWritten(child); err != nil {
			return err
		}
	}
	return nil
}

// fits counts a tree with its aliases expanded. It stops and returns false at the first node beyond a limit.
func (e *expansion) fits(n *yaml.Node) bool {
	n = followAlias(n)
	e.nodes++
	e.bytes += len(n.Value)
	if e.nodes > maxAliasedNodes || e.bytes > maxAliasedBytes {
		return false
	}

	for _, child := range n.Content {
		if !e.fits(child) {
			return false
		}
	}
	return true
}
