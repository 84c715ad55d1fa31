package job

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
)

// identityFormat is the version of what Identity hashes, and of the numbers that a job computes.
const identityFormat = 7

// keysOutsideIdentity are the keys that cannot change the trained weights. They may change
// when a job is resumed. save_dtype only rounds what method full exports.
var keysOutsideIdentity = []string{
	"probes",
	"nodes", "min_nodes", "max_nodes", "algorithm", "store", "save_steps", "save_minutes", "save_total_limit",
	"save_dtype", "logging_steps", "output_dir", "baseline", "cpu_threads", "metric_for_best_model", "pause_after",
	"watch", "watch_points", "watch_tokens", "watch_limit", "threshold", "device_kind",
}

// IsInIdentity reports whether a key of a recipe can change the trained weights.
func IsInIdentity(key string) bool { return !slices.Contains(keysOutsideIdentity, key) }

// Identity returns the hash that names a job: two jobs with the same identity train the same
// weights. It is the SHA-256 of the canonical JSON (sorted keys, shortest numbers) of all
// keys that can change the weights. The hashes of base model, data and initial adapter
// replace their paths.
func (s Spec) Identity(base, data [32]byte) [32]byte {
	m := s.identityFields()
	if s.CanContinue() {
		delete(m, "max_steps")
	}
	m["format"] = identityFormat
	m["base_model"] = hex.EncodeToString(base[:])
	m["data"] = hex.EncodeToString(data[:])
	return sha256.Sum256(canonical(m))
}

// CanContinue reports whether a run that has ended can continue with a larger max_steps, because the
// steps that it has run would be the same: their learning rates do not follow from max_steps, as
// with a constant lr_scheduler, and no state is chosen at the end.
func (s Spec) CanContinue() bool {
	return s.MaxSteps > 0 && s.LRScheduler == "constant" && s.WarmupRatio == 0 && !s.TracksBest() && !s.IsFitted()
}

// IdentityDiff returns why s and other are different jobs: a sentence for each key that
// differs, with both values, sorted by key. It does not compare the files at their paths.
func (s Spec) IdentityDiff(other Spec) []string {
	a, b := s.identityFields(), other.identityFields()
	if s.CanContinue() && other.CanContinue() {
		delete(a, "max_steps")
		delete(b, "max_steps")
	}
	keys := maps.Clone(a)
	maps.Copy(keys, b)
	var diff []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !reflect.DeepEqual(a[key], b[key]) {
			diff = append(diff, fmt.Sprintf("%s is %s here and %s there", key, formatValue(a[key]), formatValue(b[key])))
		}
	}
	return diff
}

// formatValue writes a key's value for IdentityDiff.
func formatValue(v any) string {
	if v == nil {
		return "not set"
	}
	return string(canonical(v))
}

// identityFields returns the keys that can change the trained weights, without paths.
func (s Spec) identityFields() map[string]any {
	m := specFields(s)
	for _, key := range keysOutsideIdentity {
		delete(m, key)
	}
	m["mixed"] = false // it may be set when a job is resumed; the manifest says if backends were mixed
	delete(m, "version")
	delete(m, "input") // it only describes the data
	delete(m, "base_model")
	delete(m, "init_sha256")
	if s.PackingStrategy == "bfd" { // the default
		delete(m, "packing_strategy")
	}
	if s.InitFrom != "" {
		m["init_from"] = s.InitSHA256
	}
	for _, key := range []string{"datasets", "test_datasets"} {
		list, _ := m[key].([]any)
		for _, d := range list {
			delete(d.(map[string]any), "path")
		}
	}
	return m
}

// specFields returns the spec's JSON as maps, lists and json.Number.
func specFields(s Spec) map[string]any {
	if s.Datasets == nil {
		s.Datasets = []Dataset{}
	}
	d := json.NewDecoder(bytes.NewReader(s.Encode()))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		panic(fmt.Sprintf("job: a spec's own JSON: %v", err))
	}
	return m
}

// canonical returns JSON with sorted keys, no spaces and no needless escapes.
func canonical(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("job: canonical JSON: %v", err))
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// TotalSteps returns the number of steps for a number of training examples: max_steps, or what
// num_epochs needs. A batch may hold the end of one epoch and the start of the next.
func (s Batching) TotalSteps(examples int) uint64 {
	if s.MaxSteps > 0 {
		return uint64(s.MaxSteps)
	}
	seen := uint64(math.Ceil(float64(examples) * s.NumEpochs))
	perStep := uint64(s.Lanes) * uint64(s.MicroBatchSize)
	return (seen + perStep - 1) / perStep
}
