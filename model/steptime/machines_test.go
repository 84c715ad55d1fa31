package steptime

import "testing"

func TestParseLink(t *testing.T) {
	for _, text := range []string{"25Gbit", "25 Gbit/s", "25Gb/s", "25Gbps"} {
		if rate, err := ParseLink(text); rate != 25e9 || err != nil {
			t.Errorf("%q: %g bit/s, %v; want 25e9", text, rate, err)
		}
	}

	for _, text := range []string{"25GB/s", "25G", "25bit", "fast"} {
		if rate, err := ParseLink(text); err == nil {
			t.Errorf("%q: %g bit/s, want an error", text, rate)
		}
	}
}
