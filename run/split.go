package run

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"carillon/internal/durable"
	"carillon/job"
)

// splitVersion is the version of SplitFile (FORMAT.md#splitbin-version-1).
const splitVersion = 1

type splitHeader struct {
	Version  uint64
	Identity [64]byte
	Trained  uint64
}

func (r *Run) splitHeader(trained uint64) splitHeader {
	header := splitHeader{Version: splitVersion, Trained: trained}
	copy(header.Identity[:], r.Identity)
	return header
}

// SaveSides writes SplitFile. The run must have its identity.
func (r *Run) SaveSides(sides job.Sides) error {
	encoded, err := binary.Append(nil, binary.LittleEndian, r.splitHeader(uint64(len(sides.Trained))))
	if err != nil {
		return err
	}
	if encoded, err = binary.Append(encoded, binary.LittleEndian, slices.Concat(sides.Trained, sides.HeldOut)); err != nil {
		return err
	}
	return durable.WriteFile(r.Path(SplitFile), encoded, 0o644)
}

// Sides reads SplitFile. The error is fs.ErrNotExist if the run has none, or only that of an earlier job in its directory.
func (r *Run) Sides() (job.Sides, error) {
	path := r.Path(SplitFile)
	encoded, err := os.ReadFile(path)
	if err != nil {
		return job.Sides{}, err
	}

	var header splitHeader
	size, err := binary.Decode(encoded, binary.LittleEndian, &header)
	if err != nil {
		return job.Sides{}, fmt.Errorf("%s is damaged: %w", path, err)
	}

	encoded = encoded[size:]
	hashes := make([]uint64, len(encoded)/8)
	switch {
	case header.Version != splitVersion:
		return job.Sides{}, fmt.Errorf("%s has version %d, expected %d", path, header.Version, splitVersion)
	case header != r.splitHeader(header.Trained):
		return job.Sides{}, fmt.Errorf("%s is of another job: %w", path, fs.ErrNotExist)
	case len(encoded)%8 != 0 || header.Trained > uint64(len(hashes)):
		return job.Sides{}, fmt.Errorf("%s is damaged: it is cut short", path)
	}

	for i := range hashes {
		hashes[i] = binary.LittleEndian.Uint64(encoded[8*i:])
	}
	return job.Sides{Trained: hashes[:header.Trained], HeldOut: hashes[header.Trained:]}, nil
}

// SplitChanges returns those of the run's job. Its recipe gives the run's validation set only together with them.
func (r *Run) SplitChanges() job.SplitChanges {
	var spec struct {
		Fork job.Fork `json:"fork"`
	}
	_ = json.Unmarshal(r.Origin.Spec, &spec) // A run without a spec is no fork.
	return spec.Fork.SplitChanges
}
