package job

import (
	"fmt"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v4"
)

// YAML returns the spec as a recipe that Parse reads again as the same job. Keys without a value are left out.
// Automatic lengths become a comment: written as keys, they would also truncate the texts that the result gets later. So does
// an automatic head_learning_rate, which must follow a change of learning_rate.
func (s Spec) YAML() ([]byte, error) {
	var n yaml.Node
	if err := n.Encode(s); err != nil {
		return nil, err
	}
	keys, comment := s.commentedKeys()
	for _, key := range neverZero {
		if field(reflect.ValueOf(&s).Elem(), key).IsZero() {
			keys = append(keys, key)
		}
	}
	prune(&n, keys)
	text, err := yaml.Marshal(&n)
	return append(text, comment...), err
}

// commentedKeys returns the automatic keys that stay unset, and comment lines with their values.
func (s Spec) commentedKeys() (keys []string, comment string) {
	if s.Auto.HeadRate {
		keys = append(keys, "head_learning_rate")
	}
	if s.Auto.HeadRate && s.HeadLearningRate > 0 {
		comment += fmt.Sprintf("# chosen from learning_rate: head_learning_rate %g\n", s.HeadLearningRate)
	}
	if s.Auto.Lengths {
		keys = append(keys, "sequence_len", "length_buckets")
		comment += fmt.Sprintf("# chosen from the data: sequence_len %d, length_buckets %v\n", s.SequenceLen, s.LengthBuckets)
	}
	if s.Auto.Target {
		keys = append(keys, "max_target_length")
		comment += fmt.Sprintf("# chosen from the data: max_target_length %d\n", s.MaxTargetLength)
	}
	return keys, comment
}

// prune removes the given keys from a mapping. It also removes all keys without a value, at any depth.
func prune(n *yaml.Node, keys []string) {
	if n.Kind == yaml.MappingNode {
		pairs := slices.Collect(slices.Chunk(n.Content, 2))
		pairs = slices.DeleteFunc(pairs, func(pair []*yaml.Node) bool { return isEmpty(pair[1]) || slices.Contains(keys, pair[0].Value) })
		n.Content = slices.Concat(pairs...)
	}
	for i, child := range n.Content {
		if i == 0 || n.Content[i-1].Value != "chat_template_kwargs" { // to a template, an empty variable is not a missing one
			prune(child, nil)
		}
	}
}

// isEmpty reports whether a node is null, "", [] or {}.
func isEmpty(n *yaml.Node) bool {
	return n.Tag == "!!null" || n.Kind == yaml.ScalarNode && n.Value == "" || n.Kind != yaml.ScalarNode && len(n.Content) == 0
}
