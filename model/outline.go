package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/families"
	"carillon/job"
	"carillon/job/layout"
	"carillon/nn"
)

// outline records the parameters and modules that an architecture declares while it builds a graph.
type outline struct {
	decls  []nn.Decl // the parameters, sorted by name
	params nn.Params // the modules, the stacks of blocks, and the units that use each parameter
}

// outlineOf returns the outline of a task's loss.
func outlineOf(be compute.Backend, arch families.Architecture, method nn.Method, t task) (outline, error) {
	return outlineOfGraph(be, method, t, func(p nn.Params, in inputs) { t.loss(arch, p, in) })
}

// outlineOfGraph builds a graph for a batch of one token, and records what it declares. The graph is never compiled.
func outlineOfGraph(be compute.Backend, method nn.Method, t task, build func(nn.Params, inputs)) (o outline, err error) {
	g := NewGraph(be, "outline")
	defer g.Finalize()

	shape := layout.Shape{Rows: 1, Size: layout.Size{Tokens: 1}, Texts: t.textsPerRow()}
	if t.isEncoderDecoder {
		shape.Targets = 1
	}

	err = try(func() error {
		in := t.batchNodes(g, shape)
		o.params = nn.NewParams(g, method, func(d nn.Decl) *Node {
			o.decls = append(o.decls, d)
			return Parameter(g, d.Name, shapes.Make(dtypes.Float32, d.Shape...))
		}, nil)
		build(o.params, in)
		return nil
	})

	slices.SortFunc(o.decls, func(a, b nn.Decl) int { return strings.Compare(a.Name, b.Name) })
	return o, err
}

// outline returns the outline of the model with a method applied, and checks that it can train for the task.
func (m *Model) outline(method nn.Method, t task) (outline, error) {
	if err := checkVirtualTokens(method, m.arch.Describe()); err != nil {
		return outline{}, err
	}

	o, err := outlineOf(m.compute, m.arch, method, t)
	if err != nil {
		return o, err
	}

	if err := checkMethod(method, o.decls, o.params.Modules()); err != nil {
		return o, err
	}
	if err := m.checkTrainable(o.decls); err != nil {
		return o, err
	}
	if err := m.checkHead(t, o.decls); err != nil {
		return o, err
	}
	return o, m.checkDevice(t, o)
}

// checkVirtualTokens rejects prefix tuning or prompt tuning if the model does not support it.
func checkVirtualTokens(method nn.Method, traits nn.Traits) error {
	var name, obstacle string
	switch method.(type) {
	case nn.KeysValues:
		name = "prefix"
		obstacle = traits.NoPrefix
	case nn.VirtualTokens:
		name = "prompt"
		obstacle = traits.NoPrompt
	}

	if obstacle != "" {
		return fmt.Errorf("%s tuning does not work with this model: %s; use method lora", name, obstacle)
	}
	return nil
}

// checkClass rejects a job if Hugging Face transformers has no model class for its architecture and task, and so could
// not load the result.
func (m *Model) checkClass(settings Settings) error {
	if settings.TaskType == "" || settings.TaskType.Generates() || job.IsFitted(settings.Method, settings.TaskType) {
		return nil
	}
	if settings.Input.Embeddings > 0 {
		// The classifier is exported separately from the transformer, so no class with a head is needed.
		return nil
	}

	if _, err := families.ByModelType[m.config.Type].ClassFor(settings.TaskType.HF().Class); err != nil {
		return fmt.Errorf("task_type %s: %w, so no other program could load the result; use another base model, or method feature",
			settings.TaskType, err)
	}
	return nil
}

// checkTrainable rejects a method that trains far more parameters than the model has. Otherwise an untrusted
// adapter could exhaust the memory by declaring a huge rank in its configuration.
func (m *Model) checkTrainable(decls []nn.Decl) error {
	total := 0.0
	for _, d := range decls {
		size := 1.0
		for _, n := range d.Shape {
			size *= float64(n)
		}
		if d.Key != "" {
			total += size
		}
	}

	const allowance = 1 << 24 // A tiny model may have an adapter that is much larger than itself.
	if total > 4*float64(m.config.Parameters)+allowance {
		return fmt.Errorf(
			"the method would train %.0f parameters, but the model has only %d; reduce the rank or size in the method's settings",
			total, m.config.Parameters)
	}
	return nil
}

// checkHead rejects a language model without its head: a random one would generate noise.
// A classifier may have a new head.
func (m *Model) checkHead(t task, decls []nn.Decl) error {
	if t.outputs > 0 || m.options.ReinitWeights {
		return nil
	}

	for _, d := range decls {
		if !d.Added && !m.has(d.Name) {
			return fmt.Errorf("task_type %s needs the head of a language model; the base model's files lack %s", t.name, d.Name)
		}
	}
	return nil
}

// checkMethod returns an error if the method does not fit a model with these parameters,
// linear layers and embeddings.
func checkMethod(method nn.Method, decls []nn.Decl, modules []string) error {
	m, ok := method.(nn.Checker)
	if !ok {
		return nil
	}

	var own []string
	for _, d := range decls {
		if !d.Added {
			own = append(own, d.Name)
		}
	}
	return m.Check(modules, own)
}
