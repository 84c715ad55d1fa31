package run

import (
	"os"
	"strings"
	"testing"
)

func TestOpenSuggestsASimilarDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("runs/chats", 0o755); err != nil {
		t.Fatal(err)
	}

	if _, err := Open("runs/chat"); err == nil || !strings.Contains(err.Error(), "did you mean runs/chats?") {
		t.Errorf("got the error %v", err)
	}
}
