package compare

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job"
)

// ParseMethods parses a list of methods, separated by commas, or "all". It returns them in
// the order of the rows.
func ParseMethods(list string) (methods []string, err error) {
	want := strings.Split(list, ",")
	for _, m := range job.MethodNames() {
		if list == "all" || slices.Contains(want, m) {
			methods = append(methods, m)
		}
	}
	for _, m := range want {
		if m != "all" && !slices.Contains(methods, m) {
			return nil, fmt.Errorf("%q is unknown; expected all, or some of %s", m, strings.Join(job.MethodNames(), ", "))
		}
	}
	return methods, nil
}

// ownKeys are the keys that may differ between methods, besides those in the methods' own
// sections. Any other key would change the data, or the conditions of the comparison.
var ownKeys = []string{
	"learning_rate", "lr_scheduler", "num_epochs", "max_steps", "warmup_ratio", "warmup_steps", "weight_decay", "max_grad_norm",
	"adam_beta1", "adam_beta2", "adam_epsilon", "unfrozen_parameters", "layer_lr_decay", "neftune_noise_alpha", "gradient_checkpointing",
	"head_learning_rate",
}

// ParseSettings splits changes of a recipe into those for all methods (key=value) and those
// for one (method:key=value), which it returns as key=value by method.
func ParseSettings(changes []string) (all []string, own map[string][]string, err error) {
	own = map[string][]string{}
	for _, change := range changes {
		key, _, _ := strings.Cut(change, "=")
		method, rest, forOne := strings.Cut(key, ":")
		if !forOne {
			all = append(all, change)
			continue
		}
		if !slices.Contains(job.MethodNames(), method) {
			return nil, nil, fmt.Errorf("%s: %q is not a method; expected one of %s", change, method, strings.Join(job.MethodNames(), ", "))
		}
		if !slices.Contains(ownKeys, rest) && !strings.Contains(rest, ".") {
			return nil, nil, fmt.Errorf("%s: %s is the same for all methods; expected one of %s, or a key of the method's section",
				change, rest, strings.Join(ownKeys, ", "))
		}
		own[method] = append(own[method], strings.TrimPrefix(change, method+":"))
	}
	return all, own, nil
}
