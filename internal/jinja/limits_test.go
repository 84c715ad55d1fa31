package jinja

import (
	"errors"
	"slices"
	"testing"
)

func TestTheBudgetGrowsWithTheValues(t *testing.T) {
	// Some chat templates look at all other messages for each message.
	template, err := Parse("{% for a in range(500) %}{% for b in range(500) %}{% endfor %}{% endfor %}")
	if err != nil {
		t.Fatal(err)
	}

	message, err := Prepare(Dict{{Key: "role", Value: "user"}, {Key: "content", Value: "Hi"}})
	if err != nil {
		t.Fatal(err)
	}

	for messages, want := range map[int]error{2: ErrLimit, 500: nil} {
		if _, err := template.Render(map[string]any{"messages": slices.Repeat([]any{message}, messages)}); !errors.Is(err, want) {
			t.Errorf("%d messages: %v; want %v", messages, err, want)
		}
	}
}
