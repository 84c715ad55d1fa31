package node

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

// A node is asked only once, perhaps before Command has begun.
func TestCommandLeavesAfterAnEarlySignal(t *testing.T) {
	ctx, signal := context.WithCancel(t.Context())
	signal()
	checkLeaves(ctx, t, "")
}

func TestCommandLeavesAtItsParentsRequest(t *testing.T) { checkLeaves(t.Context(), t, LeaveRequest) }

// checkLeaves runs Command with some input. Command ends its process, so it runs in a child.
func checkLeaves(ctx context.Context, t *testing.T, input string) {
	const cacheEnv = "CARILLON_TEST_NODE_CACHE"
	if cache := os.Getenv(cacheEnv); cache != "" {
		open, parent := io.Pipe()
		defer parent.Close()
		stdin := io.MultiReader(strings.NewReader(input), open)
		err := Command(ctx, []string{"--job", "j", "--name", "n", "--coordinators", "127.0.0.1:1", "--cache", cache}, stdin, os.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		return
	}

	child := testtool.Command(t, os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), cacheEnv+"="+t.TempDir())
	out, err := child.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "msg=leaving") {
		t.Errorf("the node has ended with %v, expected it to leave:\n%s", err, out)
	}
}
