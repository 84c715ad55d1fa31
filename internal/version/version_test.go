package version

import "testing"

func TestOnlyTheTaggedCommitHasTheBareVersion(t *testing.T) {
	suffixes := map[string]string{
		"v" + release:                                "",
		"v" + release + "+dirty":                     "+dirty",
		"v0.0.0-20261231120000-525a634d01ab":         "+525a634d01ab",
		"v0.1.1-0.20261231120000-525a634d01ab+dirty": "+525a634d01ab.dirty",
		"(devel)": "+dev",
		"":        "+dev",
	}

	for recorded, suffix := range suffixes {
		if got := fromModule(recorded); got != release+suffix {
			t.Errorf("%q gives %q, want %q", recorded, got, release+suffix)
		}
	}
}
