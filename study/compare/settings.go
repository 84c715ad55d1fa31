package compare

import (
	"fmt"
	"slices"
	"strconv"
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

		inMethodSection := slices.ContainsFunc(job.Methods, func(m job.Method) bool { return strings.HasPrefix(rest, m.Section+".") })
		if !slices.Contains(ownKeys, rest) && !inMethodSection {
			return nil, nil, fmt.Errorf("%s: %s is the same for all methods; expected one of %s, or a key of the method's section",
				change, rest, strings.Join(ownKeys, ", "))
		}

		own[method] = append(own[method], strings.TrimPrefix(change, method+":"))
	}
	return all, own, nil
}

// variant is a method with its own settings: a row of the table.
type variant struct {
	method   string
	settings []string // recipe changes, as key=value
	name     string
}

// variants expands a method's settings into variants. A setting with a comma-separated list of numbers gives a
// variant for each number, and several such settings give all combinations.
func variants(method string, settings []string) []variant {
	all := []variant{{method: method, name: method}}
	for _, s := range settings {
		key, list, _ := strings.Cut(s, "=")
		values := strings.Split(list, ",")
		if len(values) == 1 || slices.ContainsFunc(values, notANumber) {
			for i := range all {
				all[i].settings = append(all[i].settings, s)
			}
			continue
		}

		var next []variant
		for _, v := range all {
			for _, value := range values {
				setting := key + "=" + value
				next = append(next, variant{
					method:   method,
					settings: append(slices.Clip(v.settings), setting),
					name:     v.name + " " + setting,
				})
			}
		}
		all = next
	}
	return all
}

func notANumber(s string) bool {
	_, err := strconv.ParseFloat(s, 64)
	return err != nil
}

// dirName returns the variant's name without spaces, for use in a directory name.
func (v variant) dirName() string { return strings.ReplaceAll(v.name, " ", "-") }
