package compare

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/job"
)

// ParseMethods parses a comma-separated list of methods, or "all". It returns them in the order of job.MethodNames.
func ParseMethods(list string) (methods []string, err error) {
	want := strings.Split(list, ",")
	for _, m := range job.MethodNames() {
		if slices.Contains(want, "all") || slices.Contains(want, m) {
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

// perMethodKeys are the recipe keys that may differ between the compared methods. The keys in a method's section,
// such as lora.r, may differ too. Any other key would change the data, or make the comparison unfair.
var perMethodKeys = []string{
	"learning_rate", "lr_scheduler", "num_epochs", "max_steps", "warmup_ratio", "warmup_steps", "weight_decay", "max_grad_norm",
	"adam_beta1", "adam_beta2", "adam_epsilon", "unfrozen_parameters", "layer_lr_decay", "neftune_noise_alpha", "gradient_checkpointing",
	"head_learning_rate", "token_learning_rate", "batch_size",
}

// ParseSettings sorts recipe changes by their scope. "seed=1" applies to all methods, and is returned in all.
// "lora:learning_rate=1e-3" applies to one method, and is returned in byMethod["lora"], without the prefix.
func ParseSettings(changes []string) (all []string, byMethod map[string][]string, err error) {
	byMethod = map[string][]string{}
	for _, change := range changes {
		scopedKey, _, _ := strings.Cut(change, "=")
		method, key, hasMethod := strings.Cut(scopedKey, ":")
		if !hasMethod {
			all = append(all, change)
			continue
		}

		if !slices.Contains(job.MethodNames(), method) {
			return nil, nil, fmt.Errorf("%s: %q is not a method; expected one of %s", change, method, strings.Join(job.MethodNames(), ", "))
		}

		inMethodSection := slices.ContainsFunc(job.Methods, func(m job.Method) bool { return strings.HasPrefix(key, m.Section+".") })
		if !slices.Contains(perMethodKeys, key) && !inMethodSection {
			return nil, nil, fmt.Errorf("%s: %s is the same for all methods; expected one of %s, or a key of the method's section",
				change, key, strings.Join(perMethodKeys, ", "))
		}

		byMethod[method] = append(byMethod[method], strings.TrimPrefix(change, method+":"))
	}
	return all, byMethod, nil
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
