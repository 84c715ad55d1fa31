package eval

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon/job"
	"carillon/job/tasks"
)

// ScoredLike returns a job's settings for an evaluation whose loss is defined as in another job of the same task. The model keeps its
// own prompts and its own way to generate, such as max_completion_length, because a study compares those. A model that reads a
// text without a loss on it also keeps its truncation.
func ScoredLike(spec, other job.Spec) job.Spec {
	spec.Scoring = other.Scoring
	spec.Input.Loss = other.Loss

	// The limits on lengths decide which tokens have a loss.
	spec.ExcessLengthStrategy = other.ExcessLengthStrategy
	spec.Input.MaxTargetLength = other.Input.MaxTargetLength
	if spec.TaskType.Output() == tasks.NextTokens && spec.Input.MaxLength != other.Input.MaxLength {
		spec.Input.MaxLength = cmp.Or(other.Input.MaxLength, math.MaxInt32) // 0 would select the model's own limit.
	}
	return spec
}

// otherScoring returns a warning if two results of one task were scored with different keys, and otherwise "".
func otherScoring(a, b *Result) string {
	keysOfA := keysOf(a.scoring)
	keysOfB := keysOf(b.scoring)

	var differences []string
	for _, key := range slices.Concat(slices.Collect(maps.Keys(keysOfA)), slices.Collect(maps.Keys(keysOfB))) {
		if !bytes.Equal(keysOfA[key], keysOfB[key]) {
			differences = append(differences, key)
		}
	}
	if a.Task != b.Task || len(differences) == 0 {
		return ""
	}

	slices.Sort(differences)
	return fmt.Sprintf("%s and %s differ in %s, so their losses cannot be compared; set the same for both",
		a.Model, b.Model, english.WordSeries(slices.Compact(differences), "and"))
}

// keysOf returns the keys that are set, with their values.
func keysOf(s job.Scoring) (keys map[string]json.RawMessage) {
	_ = json.Unmarshal(job.Canonical(s), &keys) // A struct is encoded as an object.
	return keys
}

// Fingerprint identifies what a result was measured on. Two results' scores can be compared only if Records and Scoring are equal,
// and their losses only if Tokens are equal too.
type Fingerprint struct {
	Records string `json:"records"` // a hash of the measured records' positions and right answers
	Tokens  string `json:"tokens"`  // a hash of how many tokens and bytes have a loss in each
	Scoring string `json:"scoring"` // a hash of the keys in job.Scoring
}

// Fingerprint returns what the result was measured on.
func (r *Result) Fingerprint() Fingerprint {
	records := sha256.New()
	tokens := sha256.New()
	for _, o := range r.measured() {
		x := o.Example
		_, _, answer, _ := x.Question()

		fmt.Fprintln(records, filepath.Base(x.From), strings.TrimSpace(answer), x.Label, x.Labels, x.Value)
		fmt.Fprintln(tokens, o.Tokens, o.Bytes)
	}

	return Fingerprint{
		Records: fmt.Sprintf("%.8x", records.Sum(nil)),
		Tokens:  fmt.Sprintf("%.8x", tokens.Sum(nil)),
		Scoring: fmt.Sprintf("%.8x", sha256.Sum256(job.Canonical(r.scoring))),
	}
}
