// Package rawgraph reaches the methods of a GoMLX graph that GoMLX exports only from an internal package. It panics if an
// upgrade has changed them; see backend/UPGRADING.md.
package rawgraph

import (
	"reflect"

	"github.com/gomlx/compute"
	"github.com/gomlx/gomlx/core/graph"
)

// Graph is the implementation behind a graph.Graph.
type Graph interface {
	// Executable returns the compiled program, which runs on buffers without wrapping them in tensors. It is nil until the
	// graph is compiled.
	Executable() compute.Executable

	// AttachState stores a value under a key for the lifetime of the graph.
	AttachState(key, value any)

	// State returns the value that is stored under a key, or nil.
	State(key any) any
}

// Of returns the implementation of g.
func Of(g *graph.Graph) Graph {
	impl := reflect.ValueOf(g).Elem().FieldByName("impl")
	if impl.Kind() != reflect.Pointer {
		panic("GoMLX's graph.Graph has no pointer named impl; see backend/UPGRADING.md")
	}

	return reflect.NewAt(impl.Type().Elem(), impl.UnsafePointer()).Interface().(Graph)
}
