package job

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"

	"carillon/internal/english"
)

// keyError is an error about the value of one key.
type keyError struct{ key, problem string }

func (e *keyError) Error() string { return e.key + ": " + e.problem }

// Validate returns the first error in the spec: the key, its value and what would be right.
func (s Spec) Validate() error {
	if all := s.problems(); len(all) > 0 {
		return all[0]
	}
	return nil
}

// problems returns the first error of each kind, and all keys with a value that none may have.
func (s Spec) problems() (all []*keyError) {
	add := func(err *keyError) {
		if err != nil {
			all = append(all, err)
		}
	}
	add(s.checkData())
	for _, c := range choices {
		add(c.check(c.value(s)))
	}
	if len(all) == 0 { // what follows needs a known method
		add(s.checkMethod())
	}
	for _, b := range s.bounds() {
		add(b.check())
	}
	for _, check := range []func(Spec) *keyError{
		Spec.checkTaskKeys, Spec.checkTogether, Spec.checkMix, Spec.checkBest, Spec.checkWatch, Spec.checkKL, Spec.checkPrecision,
		Spec.checkThresholdOfLabels, Spec.checkGroups, Spec.checkGraders,
	} {
		add(check(s))
	}
	return all
}

func (s Spec) checkData() *keyError {
	if s.BaseModel == "" {
		return &keyError{"base_model", "missing; expected the name or the directory of a model"}
	}
	if len(s.Datasets) == 0 {
		return &keyError{"datasets", "missing; expected a list of datasets, each with a path"}
	}
	if err := checkDatasets("datasets", s.Datasets); err != nil {
		return err
	}
	if err := checkDatasets("test_datasets", s.TestDatasets); err != nil {
		return err
	}
	listed := map[string]bool{}
	for _, name := range s.Labels {
		if listed[name] {
			return &keyError{"labels", fmt.Sprintf("%q is listed twice; expected each class once", name)}
		}
		listed[name] = true
	}
	if s.OutputDir == "" {
		return &keyError{"output_dir", "empty; expected a directory, such as runs/mine"}
	}
	return nil
}

func checkDatasets(key string, list []Dataset) *keyError {
	for i, d := range list {
		if err := d.check(); err != nil {
			err.key = fmt.Sprintf("%s[%d]%s", key, i, err.key)
			return err
		}
	}
	return nil
}

// FileTypes are the values of ds_type. Package data sets them from its table of formats; a
// program without that package does not check ds_type.
var FileTypes []string

// Wrapped is the packing_strategy that joins texts.
const Wrapped = "wrapped"

// choice is a key that has one of a few values.
type choice struct {
	key         string
	value       func(Spec) string
	supported   []string
	unsupported []string          // known, but not supported
	suggestions map[string]string // from other trainers' values to Carillon's
}

var choices = []choice{
	{"method", func(s Spec) string { return s.Method }, MethodNames(), []string{"p_tuning"}, methodAliases()},
	{"excess_length_strategy", func(s Spec) string { return cmp.Or(s.ExcessLengthStrategy, "drop") }, []string{"drop", "truncate", "error"},
		nil, map[string]string{"raise": "error"}},
	{
		"truncation_side", func(s Spec) string { return string(cmp.Or(s.TruncationSide, TruncateRight)) },
		TruncationSides, nil, map[string]string{"head_tail": "middle"},
	},
	{
		"packing_strategy", func(s Spec) string { return cmp.Or(s.PackingStrategy, "bfd") }, []string{"bfd", Wrapped},
		[]string{"bfd_split"}, nil,
	},
	{"on_bad_row", func(s Spec) string { return s.OnBadRow }, []string{"error", "skip"},
		nil, map[string]string{"raise": "error", "drop": "skip"}},
	taskChoice(),
	{"balance", func(s Spec) string { return s.Balance }, []string{"none", "weights", "sampling"},
		nil, map[string]string{"auto": "weights", "balanced": "weights", "oversample": "sampling"}},
	{"optimizer", func(s Spec) string { return s.Optimizer }, []string{"adamw"},
		[]string{"adafactor", "lion", "sgd", "adamw_8bit", "adamw_bnb_8bit", "paged_adamw_8bit", "muon"},
		map[string]string{"adamw_torch": "adamw", "adamw_torch_fused": "adamw", "adamw_hf": "adamw"}},
	{"lr_scheduler", func(s Spec) string { return s.LRScheduler }, []string{"linear", "cosine", "constant"},
		[]string{"cosine_with_restarts", "cosine_with_min_lr", "polynomial", "inverse_sqrt", "warmup_stable_decay", "one_cycle", "rex"},
		map[string]string{"constant_with_warmup": "constant"}},
	{"compression", func(s Spec) string { return s.Compression }, []string{"q8", "q16", "q32"},
		[]string{"q4", "topk"}, map[string]string{"none": "q32"}},
	{"algorithm", func(s Spec) string { return s.Algorithm }, []string{"auto", "ring", "twoshot", "fanout"},
		nil, map[string]string{"two-shot": "twoshot", "two_shot": "twoshot", "fan-out": "fanout", "fan_out": "fanout"}},
	{"save_dtype", func(s Spec) string { return s.SaveDtype }, []string{"float32", "float16", "bfloat16"},
		nil, map[string]string{
			"fp32": "float32", "f32": "float32", "fp16": "float16", "f16": "float16", "half": "float16", "bf16": "bfloat16",
		}},
}

// check returns an error unless value is supported.
func (c choice) check(value string) *keyError {
	expected := "expected " + english.Or(c.supported)
	here, isOther := c.suggestions[value]
	switch {
	case slices.Contains(c.supported, value):
		return nil
	case value == "":
		return &keyError{c.key, "missing; " + expected}
	case slices.Contains(c.unsupported, value):
		return &keyError{c.key, value + " is not supported yet; " + expected}
	case isOther && slices.Contains(c.supported, strings.Fields(here)[0]):
		return &keyError{c.key, fmt.Sprintf("%s is spelled %s here", value, here)}
	}
	return &keyError{c.key, fmt.Sprintf("%q is unknown; %s", value, expected)}
}

// IsSHA256 reports whether text is a SHA-256 in lower-case hex.
func IsSHA256(text string) bool {
	b, err := hex.DecodeString(text)
	return err == nil && len(b) == sha256.Size && text == strings.ToLower(text)
}

func (s Spec) checkMethod() *keyError {
	for _, m := range configurable() {
		if m.Name != s.Method && !s.settingsOf(m).IsNil() {
			return &keyError{m.section, fmt.Sprintf("configures method %s, but method is %s; leave one of the two out", m.Name, s.Method)}
		}
	}
	switch {
	case s.InitFrom != "" && !MethodNamed(s.Method).InitFrom:
		others := slices.Sorted(slices.Values(namesOf(func(m Method) bool { return m.InitFrom })))
		return &keyError{
			"init_from",
			fmt.Sprintf("method %s cannot continue from an adapter, only %s; to continue from a model, set base_model",
				s.Method, english.Or(others)),
		}
	case s.InitSHA256 != "" && (s.InitFrom == "" || !IsSHA256(s.InitSHA256)):
		return &keyError{
			"init_sha256",
			fmt.Sprintf("%q with init_from %q; expected a SHA-256 in lower-case hex, and the directory of an adapter in init_from",
				s.InitSHA256, s.InitFrom),
		}
	case s.Method != "full" && s.ReinitWeights:
		return &keyError{"reinit_weights", fmt.Sprintf("most weights would stay random with method %s; expected method full", s.Method)}
	case s.Method != "full" && s.SaveDtype != "float32":
		return &keyError{"save_dtype", s.SaveDtype + "; adapters are always saved as float32"}
	case s.Method != "full" && len(s.UnfrozenParameters) > 0:
		return &keyError{
			"unfrozen_parameters", fmt.Sprintf("set with method %s; only method full trains the model's own parameters", s.Method),
		}
	case s.Method != "full" && s.LayerLRDecay != 1:
		return &keyError{
			"layer_lr_decay", fmt.Sprintf("%v with method %s; only method full trains the model's own layers", s.LayerLRDecay, s.Method),
		}
	case s.InitFrom != "" && s.settingsOf(MethodNamed(s.Method)).IsNil():
		return nil // the adapter has them
	}
	return s.checkSettings()
}

// checkTogether checks keys that depend on each other.
func (s Spec) checkTogether() *keyError {
	switch {
	case s.MaxSteps > 0 && s.NumEpochs > 0:
		return &keyError{"num_epochs", fmt.Sprintf("%v together with max_steps %d; expected one of the two", s.NumEpochs, s.MaxSteps)}
	case s.MaxSteps == 0 && s.NumEpochs == 0:
		return &keyError{"max_steps", "0, and num_epochs is 0 too; expected one of the two above 0"}
	case s.WarmupSteps > 0 && s.WarmupRatio > 0:
		return &keyError{
			"warmup_ratio", fmt.Sprintf("%v together with warmup_steps %d; expected one of the two", s.WarmupRatio, s.WarmupSteps),
		}
	case s.MaxSteps > 0 && s.WarmupSteps >= s.MaxSteps:
		return &keyError{
			"warmup_steps",
			fmt.Sprintf("%d with max_steps %d; the warmup must end before the last step", s.WarmupSteps, s.MaxSteps),
		}
	case s.ValSetSize >= 1 && s.ValSetSize != math.Trunc(s.ValSetSize):
		return &keyError{"val_set_size", fmt.Sprintf("%v; expected a fraction below 1 or an integer number of examples", s.ValSetSize)}
	case s.NumFolds == 1 || s.Fold > s.NumFolds || s.NumFolds > 0 && s.Fold == 0:
		return &keyError{
			"fold", fmt.Sprintf("%d with num_folds %d; expected two folds or more, and the number of one of them, from 1",
				s.Fold, s.NumFolds),
		}
	case s.NumFolds > 0 && (s.ValSetSize > 0 || len(s.TestDatasets) > 0):
		return &keyError{
			"num_folds",
			fmt.Sprintf("%d together with val_set_size or test_datasets; choose one way to make the validation set", s.NumFolds),
		}
	case s.PackingStrategy == Wrapped && !s.SamplePacking:
		return &keyError{"packing_strategy", s.PackingStrategy + " without packing; set sample_packing: true"}
	case len(s.ClassWeights) > 0 && len(s.Labels) > 0 && len(s.ClassWeights) != len(s.Labels):
		return &keyError{
			"class_weights", fmt.Sprintf("%d weights for %d labels; expected one for each", len(s.ClassWeights), len(s.Labels)),
		}
	case len(s.ClassWeights) > 0 && s.Balance == "sampling":
		return &keyError{"class_weights", "set with balance: sampling; expected one of the two"}
	case s.MaxNodes > 0 && s.MaxNodes < s.MinNodes:
		return &keyError{
			"max_nodes", fmt.Sprintf("%d is below min_nodes %d; expected at least as many, or 0 for no limit", s.MaxNodes, s.MinNodes),
		}
	}
	return s.checkBuckets()
}

// CheckNodes returns an error if nodes is not between min_nodes and max_nodes. It is not part of Validate, because a
// cluster ignores nodes.
func (s Placement) CheckNodes() error {
	switch {
	case s.MinNodes > s.Nodes:
		return &keyError{"min_nodes", fmt.Sprintf("%d is above nodes %d; expected at most as many", s.MinNodes, s.Nodes)}
	case s.MaxNodes > 0 && s.MaxNodes < s.Nodes:
		return &keyError{
			"max_nodes", fmt.Sprintf("%d is below nodes %d; expected at least as many, or 0 for no limit", s.MaxNodes, s.Nodes),
		}
	}
	return nil
}

func (s Spec) checkBuckets() *keyError {
	n := len(s.LengthBuckets)
	ascending := slices.IsSorted(s.LengthBuckets) && len(slices.Compact(slices.Clone(s.LengthBuckets))) == n
	if n < 1 || n > maxBuckets || !ascending || s.LengthBuckets[0] < 2 || s.LengthBuckets[n-1] != s.SequenceLen {
		return &keyError{
			"length_buckets",
			fmt.Sprintf("%v; expected one to %d lengths from 2, ascending, the last one sequence_len (%d)",
				s.LengthBuckets, maxBuckets, s.SequenceLen),
		}
	}
	return nil
}
