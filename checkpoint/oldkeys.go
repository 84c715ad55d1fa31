package checkpoint

import "encoding/json"

// Older manifests have other JSON keys for two fields. In the structs below, the extra field is
// named like the old key, and points to the field that gets its value.

// UnmarshalJSON also reads the old key.
func (m *Manifest) UnmarshalJSON(data []byte) error {
	type plain Manifest
	return json.Unmarshal(data, &struct {
		*plain
		Verdict any
	}{(*plain)(m), &m.BestSoFar})
}

// UnmarshalJSON also reads the old key. It ignores unknown keys, even in the ledger, so a new
// field of Eval needs a new ledger.Version.
func (e *Eval) UnmarshalJSON(data []byte) error {
	type plain Eval
	return json.Unmarshal(data, &struct {
		*plain
		Tail any
	}{(*plain)(e), &e.Counters})
}
