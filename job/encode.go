package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// specVersion is the version of a Spec's JSON, which ledgers and manifests store.
const specVersion = 2

// plain is a Spec without its methods, so that json does not call MarshalJSON again.
type plain Spec

type encoded struct {
	Version int `json:"version"`
	plain
}

// MarshalJSON writes the spec's keys and their version.
func (s Spec) MarshalJSON() ([]byte, error) {
	return json.Marshal(encoded{Version: specVersion, plain: plain(s)})
}

// UnmarshalJSON reads what MarshalJSON wrote. Unknown keys and versions are errors: this
// program might train something else than the one that wrote them.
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
	return nil
}

// Encode returns the spec as JSON. It panics if a number is NaN or infinite, which Validate
// refuses.
func (s Spec) Encode() json.RawMessage {
	b, err := json.Marshal(s)
	if err != nil {
		panic(fmt.Sprintf("job: encode spec: %v", err))
	}
	return b
}

// DecodeSpec reads and validates the JSON of a spec.
func DecodeSpec(b []byte) (Spec, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	var s Spec
	if err := d.Decode(&s); err != nil {
		return Spec{}, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Spec{}, errors.New("spec: data after the JSON object; expected one object")
	}
	if err := s.Validate(); err != nil {
		return Spec{}, fmt.Errorf("spec: %w", err)
	}
	return s, nil
}
