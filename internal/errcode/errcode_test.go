package errcode

import (
	"errors"
	"fmt"
	"testing"
)

func TestOnlyTheSameCodeMatches(t *testing.T) {
	full := New(StoreFull, "the store is full")
	plain := New("", "the store is full")
	got := New(Split(fmt.Errorf("step 3: %w", full)))
	if !errors.Is(got, full) || errors.Is(got, New(Offline, "offline")) || got.Error() != "step 3: the store is full" {
		t.Errorf("got %#v, want the same code and text", got)
	}

	if got := New(Split(plain)); errors.Is(got, full) || errors.Is(got, plain) {
		t.Errorf("%#v matches by its text", got)
	}
}
