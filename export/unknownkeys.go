package export

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// UnknownKeysWarning returns a warning if the adapter's configuration sets options that Carillon does not know, or "".
// A later version of PEFT may add an option that changes what an adapter computes. PEFT also ignores such keys with a warning.
func (a AdapterInfo) UnknownKeysWarning() string {
	if a.unknownKeys == nil {
		return ""
	}
	return fmt.Sprintf("unknown keys in %s are ignored: %.400s", adapterConfigFile, strings.Join(a.unknownKeys, ", "))
}

// unknownKeys returns the sorted keys of the JSON object config that have a value, and that are not keys of the JSON
// encoding of any of known.
func unknownKeys(config []byte, known ...any) ([]string, error) {
	var options map[string]json.RawMessage
	if err := json.Unmarshal(config, &options); err != nil {
		return nil, err
	}

	for _, value := range known {
		encoded, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}

		var keys map[string]any
		if err := json.Unmarshal(encoded, &keys); err != nil {
			return nil, err
		}
		for key := range keys {
			delete(options, key)
		}
	}

	var unknown []string
	for key, value := range options {
		if !emptyValues[string(value)] {
			unknown = append(unknown, key)
		}
	}
	slices.Sort(unknown)
	return unknown, nil
}
