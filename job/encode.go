package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// specVersion is the version of a Spec's JSON, which ledgers and manifests store.
const specVersion = 3

// plain is a Spec without its methods, so that json does not call MarshalJSON again.
type plain Spec

type encoded struct {
	Version int `json:"version"`
	plain
}

// MarshalJSON writes the spec as one flat object, with an additional "version" field.
func (s Spec) MarshalJSON() ([]byte, error) {
	return json.Marshal(encoded{Version: specVersion, plain: plain(s)})
}

// UnmarshalJSON reads what MarshalJSON wrote. Unknown keys and versions are errors, because ignoring them
// could change what the job trains.
func (s *Spec) UnmarshalJSON(b []byte) error {
	var head struct{ Version int }
	if err := json.Unmarshal(b, &head); err != nil {
		return fmt.Errorf("spec: %w", err)
	}
	if head.Version != specVersion {
		return fmt.Errorf("spec: version %d; this program reads %d", head.Version, specVersion)
	}

	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	var e encoded
	if err := d.Decode(&e); err != nil {
		return fmt.Errorf("spec: %w", err)
	}

	*s = Spec(e.plain)
	return s.migrate(b)
}

// Encode returns the spec as JSON. It panics if a number is NaN or infinite, which no recipe
// can have.
func (s Spec) Encode() json.RawMessage {
	b, err := json.Marshal(s)
	if err != nil {
		panic(fmt.Sprintf("job: encode spec: %v", err))
	}
	return b
}

// Canonical returns JSON with sorted map keys, no spaces and no HTML escapes. It panics if v cannot be encoded.
func Canonical(v any) []byte {
	var b bytes.Buffer

	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("job: canonical JSON: %v", err))
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// ErrOtherVersion means that this program cannot take part in a job, because its results would differ from those
// of the version that has submitted the job.
var ErrOtherVersion = errors.New("this job was started by another version of carillon, which gives different results: " +
	"finish it with that version")
