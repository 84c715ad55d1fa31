package job

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v4"
)

// YAML returns the spec as a recipe that Parse reads again as the same job. Keys without a value are left out.
// Automatic lengths become a comment: written as keys, they would also cut the texts that the result gets later.
func (s Spec) YAML() ([]byte, error) {
	var n yaml.Node
	if err := n.Encode(s); err != nil {
		return nil, err
	}
	prune(&n)
	if !s.Auto.Lengths {
		return yaml.Marshal(&n)
	}
	n.Content = slices.Concat(slices.DeleteFunc(slices.Collect(slices.Chunk(n.Content, 2)), func(pair []*yaml.Node) bool {
		return pair[0].Value == "sequence_len" || pair[0].Value == "length_buckets"
	})...)
	text, err := yaml.Marshal(&n)
	return fmt.Appendf(text, "# chosen from the data: sequence_len %d, length_buckets %v\n", s.SequenceLen, s.LengthBuckets), err
}

// prune removes the keys of a mapping, and of those in it, that have no value.
func prune(n *yaml.Node) {
	if n.Kind == yaml.MappingNode {
		pairs := slices.Collect(slices.Chunk(n.Content, 2))
		pairs = slices.DeleteFunc(pairs, func(pair []*yaml.Node) bool { return isEmpty(pair[1]) })
		n.Content = slices.Concat(pairs...)
	}
	for _, child := range n.Content {
		prune(child)
	}
}

// isEmpty reports whether a node is null, "", [] or {}.
func isEmpty(n *yaml.Node) bool {
	return n.Tag == "!!null" || n.Kind == yaml.ScalarNode && n.Value == "" || n.Kind != yaml.ScalarNode && len(n.Content) == 0
}
