package recipe

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"carillon/job"
)

// This file says what a fork keeps of its parent's settings, and what it may change.

// batchSizeKeys determine each other.
var batchSizeKeys = []string{"batch_size", "lanes", "micro_batch_size"}

// keptFromParent returns the parent's value for a key whose default would otherwise be chosen from the data, or the zero Value.
// Defaults that a saved recipe leaves out are chosen again, such as the lengths that must fit the examples.
func (r *resolver) keptFromParent(k *key) reflect.Value {
	parent := r.facts.Parent.Spec
	if parent == nil || k.unsaved || r.changesBatch(k, parent) {
		return reflect.Value{}
	}
	return k.in(parent)
}

// changesBatch reports whether k is one of batchSizeKeys, and the recipe sets one of them to another value than before.
func (r *resolver) changesBatch(k *key, before *job.Spec) bool {
	isChanged := func(name string) bool {
		other := keysByName[name]
		return r.wrote(name) && !other.in(&r.spec).Equal(other.in(before))
	}
	return slices.Contains(batchSizeKeys, k.name) && slices.ContainsFunc(batchSizeKeys, isChanged)
}

// A Change is a key that has different values in two jobs. The values are in the syntax of Recipe.With.
type Change struct {
	Key  string `json:"key"`
	From string `json:"from"`
	To   string `json:"to"`
}

// Changes returns the keys that make two specs different jobs, sorted by name. Like Differences, it does not compare paths.
func Changes(from, to job.Spec) (changes []Change) {
	before := identityFields(from)
	after := identityFields(to)

	for _, name := range slices.Sorted(maps.Keys(keysByName)) {
		k := keysByName[name]
		if isList(k.section) || k.outsideIdentity {
			continue
		}

		change := Change{Key: name, From: k.textIn(from), To: k.textIn(to)}
		differs := change.From != change.To
		if k.section == "" {
			differs = !reflect.DeepEqual(before[name], after[name])
		}
		if differs {
			changes = append(changes, change)
		}
	}

	// If max_steps replaces num_epochs, it is no news that num_epochs has become 0.
	all := slices.Clone(changes)
	return slices.DeleteFunc(changes, func(c Change) bool {
		replaces := func(other Change) bool { return other.Key == keysByName[c.Key].excludes && other.To != "0" }
		return c.To == "0" && slices.ContainsFunc(all, replaces)
	})
}

// KeepsDeviceSettings reports whether a fork with the given changes has its parent's job.DeviceSettings.
func KeepsDeviceSettings(changes []Change) bool {
	return !slices.ContainsFunc(changes, func(c Change) bool {
		return c.Key == "bf16" || c.Key == "flash_attention" || c.Key == "gradient_checkpointing"
	})
}

// textIn returns the key's value in the syntax of Recipe.With.
func (k *key) textIn(s job.Spec) string {
	v := k.in(&s)
	if !v.IsValid() || isEmpty(v) {
		return "null"
	}
	return Setting{Value: job.Canonical(v.Interface())}.Text()
}

// fixedInFork are the keys that give the trainable parameters their meaning, besides those of a method's section. The seed also
// decides the initial values, from which a node rebuilds the reference model of DPO and GRPO.
var fixedInFork = []string{
	"method", "reinit_weights", "init_from", "unfrozen_parameters", "task_type", "labels", "pooling", "seed",
}

// CheckFork returns an error for the first of the changes that a fork must not make.
func CheckFork(changes []Change) error {
	isFixed := func(c Change) bool {
		configuresMethod := keysByName[c.Key].method != "" && !strings.HasSuffix(c.Key, "dropout")
		return configuresMethod || slices.Contains(fixedInFork, c.Key)
	}

	// Another method changes many keys, and is the reason for them.
	i := slices.IndexFunc(changes, func(c Change) bool { return c.Key == "method" })
	if i < 0 {
		i = slices.IndexFunc(changes, isFixed)
	}
	if i < 0 {
		return nil
	}
	return fmt.Errorf("a fork cannot change %s from %s to %s", changes[i].Key, changes[i].From, changes[i].To)
}

// selectsOrPads lists keys that change the validation loss only if they change the validation examples or their tokens.
var selectsOrPads = []string{
	"datasets", "test_datasets", "val_set_size", "micro_batch_size", "length_buckets", "sequence_len", "max_target_length",
}

// KeepsValidationLoss reports whether the changes leave a model's loss on the same validation tokens as it is, up to rounding.
func KeepsValidationLoss(changes []Change) bool {
	return !slices.ContainsFunc(changes, func(c Change) bool {
		return !IsForTraining(c.Key) && !slices.Contains(selectsOrPads, c.Key)
	})
}
