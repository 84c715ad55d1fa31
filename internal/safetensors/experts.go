package safetensors

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Many mixtures of experts store a matrix for each expert, such as mlp.experts.7.up_proj.weight. As in transformers 5, OpenDir presents
// them as two fused tensors for each layer. WriteEach splits such a tensor again.

// fusion says which matrices of each expert are concatenated in a fused tensor.
type fusion struct {
	name        string
	projections []string
}

var fusions = []fusion{
	{name: "gate_up_proj", projections: []string{"gate_proj", "up_proj"}},
	{name: "gate_up_proj", projections: []string{"w1", "w3"}},
	{name: "down_proj", projections: []string{"down_proj"}},
	{name: "down_proj", projections: []string{"w2"}},
}

var expertMatrix = regexp.MustCompile(`^(.*\.experts\.)\d+\.(\w+)\.weight$`)

// fuseExperts replaces the matrices of single experts by fused tensors [experts, out, in].
func (d *Dir) fuseExperts() error {
	var all []Info
	counts := map[string]int{}
	projections := map[string][]string{}

	for _, t := range d.tensors {
		match := expertMatrix.FindStringSubmatch(t.Name)
		i := slices.IndexFunc(fusions, func(f fusion) bool { return match != nil && slices.Contains(f.projections, match[2]) })
		if i < 0 {
			all = append(all, t)
			continue
		}

		name := match[1] + fusions[i].name
		counts[name]++
		projections[name] = fusions[i].projections
	}

	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t := Info{Name: name, projections: projections[name]}
		if err := d.collectParts(&t, counts[name]); err != nil {
			return err
		}
		all = append(all, t)
	}

	d.tensors = all
	return d.index()
}

// collectParts sets the type, the shape and the parts of a fused tensor, for which the files have count matrices.
func (d *Dir) collectParts(t *Info, count int) error {
	perExpert := len(t.projections)
	experts := (count + perExpert - 1) / perExpert

	for i := range experts * perExpert {
		part, err := d.tensor(t.partName(i))
		if err != nil {
			return err
		}
		t.parts = append(t.parts, part)

		first := t.parts[0]
		if len(part.Shape) != 2 || !slices.Equal(part.Shape, first.Shape) || part.DType != first.DType {
			return fmt.Errorf("tensor %s is %s %v; expected a matrix like %s", part.Name, part.DType, part.Shape, first.Name)
		}
	}

	t.DType = t.parts[0].DType
	t.Shape = []int{experts, perExpert * t.parts[0].Shape[0], t.parts[0].Shape[1]}
	return nil
}

func (t Info) partName(i int) string {
	module := t.Name[:strings.LastIndex(t.Name, ".")]
	return fmt.Sprintf("%s.%d.%s.weight", module, i/len(t.projections), t.projections[i%len(t.projections)])
}

// Stored returns the tensors that stand for t in a file, in the order of its elements: the experts' matrices if OpenDir has fused
// them, and otherwise t itself. They follow a change of t's name or type.
func (t Info) Stored() []Info {
	if t.parts == nil {
		return []Info{t}
	}

	parts := slices.Clone(t.parts)
	for i := range parts {
		parts[i].Name = t.partName(i)
		parts[i].DType = t.DType
	}
	return parts
}
