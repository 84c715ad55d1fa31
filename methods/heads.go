package methods

import (
	"slices"
	"strings"
)

// peftPrefix is the prefix of the tensor names in a PEFT adapter file.
const peftPrefix = "base_model.model."

// HeadModules are the modules of classification heads. Every method trains them, because
// they are usually new. PEFT adds the same names to modules_to_save for classifiers.
var HeadModules = []string{"classifier", "score"}

// InHead reports whether a parameter or module belongs to a classification head. Like
// PEFT, it matches suffixes of module names, so pre_classifier is part of the head too.
func InHead(name string) bool {
	for module := range strings.SplitSeq(name, ".") {
		if slices.ContainsFunc(HeadModules, func(head string) bool { return strings.HasSuffix(module, head) }) {
			return true
		}
	}
	return false
}
