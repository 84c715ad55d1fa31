package ledger

// Older logs and snapshots have other JSON keys for some fields. In the structs below, each extra
// field is named like an old key, and points to the field that gets its value.

// UnmarshalJSON also reads the old keys.
func (e *Entry) UnmarshalJSON(data []byte) error {
	type plain Entry
	return decodeStrict(data, &struct {
		*plain
		Probe, Judge, Complete, Vacate any
	}{(*plain)(e), &e.Fingerprint, &e.Eval, &e.Checkpoint, &e.Suspend})
}

// UnmarshalJSON also reads the old keys.
func (j *Job) UnmarshalJSON(data []byte) error {
	type plain Job
	return decodeStrict(data, &struct {
		*plain
		Probe, Complete, Verdict any
	}{(*plain)(j), &j.Fingerprint, &j.LastCheckpoint, &j.BestSoFar})
}

// UnmarshalJSON also reads the old key.
func (c *Claim) UnmarshalJSON(data []byte) error {
	type plain Claim
	return decodeStrict(data, &struct {
		*plain
		Verdict any
	}{(*plain)(c), &c.BestSoFar})
}

// UnmarshalJSON also reads the old key.
func (c *Checkpoint) UnmarshalJSON(data []byte) error {
	type plain Checkpoint
	return decodeStrict(data, &struct {
		*plain
		Verdict any
	}{(*plain)(c), &c.BestSoFar})
}

// UnmarshalJSON also reads the old key.
func (f *Fingerprint) UnmarshalJSON(data []byte) error {
	type plain Fingerprint
	return decodeStrict(data, &struct {
		*plain
		Probe any
	}{(*plain)(f), &f.Hash})
}
