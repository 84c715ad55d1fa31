package download

import (
	"net/url"
	"testing"
)

func TestSameOrigin(t *testing.T) {
	hub, _ := url.Parse("https://hub.example/api")
	for address, want := range map[string]bool{
		"https://hub.example/other":       true,
		"https://HUB.example:443":         true,
		"http://hub.example":              false,
		"http://hub.example:443":          false,
		"https://hub.example:8443":        false,
		"https://cdn.hub.example":         false,
		"https://hub.example.org":         false,
		"https://hub.example@bad.example": false,
	} {
		if other, err := url.Parse(address); err != nil || SameOrigin(hub, other) != want {
			t.Errorf("%s: %v; want %t", address, err, want)
		}
	}
}
