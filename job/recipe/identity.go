package recipe

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"

	"carillon/job"
)

// IdentityFormat is hashed into every identity. Raise it when the hashed fields, a job's arithmetic or a backend's fingerprint change.
// Stored jobs then continue with an upgrade (Upgrade).
const IdentityFormat = 18

// IsInIdentity reports whether a key of a recipe can change the trained weights.
func IsInIdentity(name string) bool {
	k := keysByName[name]
	return k == nil || !k.outsideIdentity
}

// Identity returns the hash that names a job: two jobs with the same identity train the same weights, given the same
// kind of device and the same job.DeviceSettings, which the backend's fingerprint checks. It is the SHA-256 of
// the canonical JSON (sorted keys, shortest numbers) of all settings that can change the weights. The hashes of the base
// model, the data and the initial adapter replace their paths. A job keeps its identity if another version continues it (Upgrade).
func Identity(s job.Spec, base, data [32]byte) [32]byte {
	return keptIdentity(s, hashJob(s, base, data))
}

// hashJob returns the identity that a job has if this program begins it.
func hashJob(s job.Spec, base, data [32]byte) [32]byte {
	return hashEncodedJob(s, s.Encode(), IdentityFormat, base, data)
}

// hashEncodedJob is hashJob for a program that has the given format, and that encodes s as text.
func hashEncodedJob(s job.Spec, text []byte, format int, base, data [32]byte) [32]byte {
	m := keepIdentityFields(s, jsonFields(text))
	// A run that can be extended with a larger max_steps must remain the same job when that happens.
	if s.CanContinue() {
		delete(m, "max_steps")
	}

	// Stored jobs of these formats have hashed whether their rows get blockwise attention.
	if format <= 16 && s.SequenceLen+s.MaxCompletionLength > 1024 {
		m["attention"] = "blockwise"
	}

	m["format"] = format
	m["base_model"] = hex.EncodeToString(base[:])
	m["data"] = hex.EncodeToString(data[:])
	return sha256.Sum256(job.Canonical(m))
}

// Differences returns why two specs are different jobs: a sentence for each key that differs, with both values, sorted
// by key. It does not compare the files at their paths.
func Differences(here, there job.Spec) []string {
	a := identityFields(here)
	b := identityFields(there)
	if here.CanContinue() && there.CanContinue() {
		delete(a, "max_steps")
		delete(b, "max_steps")
	}

	// The layout follows from the keys and the data, so it is news only if they are the same.
	delete(a, "layout")
	delete(b, "layout")

	all := maps.Clone(a)
	maps.Copy(all, b)

	var diff []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !reflect.DeepEqual(a[name], b[name]) {
			x, y := a[name], b[name]
			diff = append(diff, fmt.Sprintf("%s is %s here and %s there", name, formatValue(x, y), formatValue(y, x)))
		}
	}

	hasLayouts := !here.Layout.IsZero() && !there.Layout.IsZero()
	if diff == nil && hasLayouts && !reflect.DeepEqual(here.Layout, there.Layout) {
		diff = append(diff, fmt.Sprintf("the lanes have the sizes %v here and %v there", here.Layout.Sizes, there.Layout.Sizes))
	}
	return append(diff, watchDifferences(here, there)...)
}

// WatchesAlike reports whether the nodes of two jobs measure forgetting on the same examples.
func WatchesAlike(a, b job.Spec) bool { return watchDifferences(a, b) == nil }

// watchDifferences compares the keys that choose the watched examples, if these are part of the tokenized dataset.
func watchDifferences(here, there job.Spec) (diff []string) {
	if !here.NodesWatch() || !there.NodesWatch() {
		return nil
	}

	names := func(s job.Spec) string {
		files := s.Watched()
		for i, file := range files {
			files[i] = job.BaseName(file)
		}
		return cmp.Or(strings.Join(files, ","), job.WatchNone)
	}

	if names(here) != names(there) {
		diff = append(diff, fmt.Sprintf("watch is %q here and %q there", names(here), names(there)))
	} else if here.WatchTokens != there.WatchTokens && here.Watched() != nil {
		diff = append(diff, fmt.Sprintf("watch_tokens is %d here and %d there", here.WatchTokens, there.WatchTokens))
	}
	return diff
}

// formatValue writes a key's value for Differences, given its value in the other spec. A spec may omit a key that is false.
func formatValue(v, other any) string {
	if v == nil && other == true {
		return "false"
	}
	if v == nil {
		return "not set"
	}
	return string(job.Canonical(v))
}

// identityFields returns the settings that can change the trained weights, without paths.
func identityFields(s job.Spec) map[string]any { return keepIdentityFields(s, specFields(s)) }

// keepIdentityFields removes all other settings from m, which has the fields of s.
func keepIdentityFields(s job.Spec, m map[string]any) map[string]any {
	for _, k := range keys {
		if k.outsideIdentity {
			delete(m, k.name)
		}
	}

	// These fields of the spec are not recipe keys, and do not affect the weights.
	delete(m, "version")
	delete(m, "input")
	delete(m, "pause_after")
	delete(m, "upgrades")

	// The identity depends on the contents of files, not on their paths.
	delete(m, "base_model")
	delete(m, "init_sha256")
	if s.InitFrom != "" {
		m["init_from"] = s.InitSHA256
	}
	for _, list := range []string{"datasets", "test_datasets"} {
		datasets, _ := m[list].([]any)
		for _, d := range datasets {
			delete(d.(map[string]any), "path")
			delete(d.(map[string]any), "max_expanded_gb")
		}
	}

	// "bfd" (best-fit decreasing) is the default strategy, so it must give the same hash as leaving the key unset.
	if s.PackingStrategy == "bfd" {
		delete(m, "packing_strategy")
	}
	return m
}

// specFields returns the spec's JSON as maps, lists and json.Number.
func specFields(s job.Spec) map[string]any { return jsonFields(s.Encode()) }

// jsonFields is specFields for the JSON of a valid spec.
func jsonFields(text []byte) map[string]any {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()

	var m map[string]any
	if err := d.Decode(&m); err != nil {
		panic(fmt.Sprintf("recipe: a spec's own JSON: %v", err))
	}
	return m
}

// CheckVersion recomputes the identity of a job from its spec and the hashes of its base model and data. If the result
// differs from the given identity, another version of Carillon planned the job, and it returns job.ErrOtherVersion.
// All three hashes are in hex.
func CheckVersion(s job.Spec, identity, baseHash, dataHash string) error {
	if !job.IsSHA256(baseHash) || !job.IsSHA256(dataHash) {
		return fmt.Errorf("the base model and the data have hashes %q and %q; expected 64 hex digits each", baseHash, dataHash)
	}

	base, _ := hex.DecodeString(baseHash)
	data, _ := hex.DecodeString(dataHash)
	if id := Identity(s, [32]byte(base), [32]byte(data)); hex.EncodeToString(id[:]) != identity {
		return job.ErrOtherVersion
	}
	return nil
}

// DecodeSpec reads and checks the JSON of a spec.
func DecodeSpec(text []byte) (job.Spec, error) {
	d := json.NewDecoder(bytes.NewReader(text))

	var s job.Spec
	if err := d.Decode(&s); err != nil {
		return job.Spec{}, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return job.Spec{}, errors.New("spec: data after the JSON object; expected one object")
	}

	if err := checkSpec(s); err != nil {
		return job.Spec{}, fmt.Errorf("spec: %w", err)
	}
	return s, nil
}
