package subprocess_test

import (
	"flag"
	"io"
	"testing"

	"carillon/internal/subprocess"
	"carillon/internal/testtool"
)

func TestContextEndsWithTheInput(t *testing.T) {
	r, w := io.Pipe()
	ctx, stop := subprocess.Context(t.Context(), r)
	defer stop()
	if err := ctx.Err(); err != nil {
		t.Fatalf("while the input is open: %v, want no error", err)
	}

	w.Close()
	testtool.Receive(t, ctx.Done())
}

func TestRequireFlagsNamesTheFirstEmptyFlag(t *testing.T) {
	flags := flag.NewFlagSet("node", flag.ContinueOnError)
	flags.String("name", "", "name of this node")
	flags.String("job", "", "id of the job")
	if err := flags.Parse([]string{"--name", "n1"}); err != nil {
		t.Fatal(err)
	}

	if err := subprocess.RequireFlags(flags, "name"); err != nil {
		t.Errorf("flag given: %v", err)
	}

	const want = "node: --job is missing: id of the job"
	if err := subprocess.RequireFlags(flags, "name", "job"); err == nil || err.Error() != want {
		t.Errorf("flag missing: got %v, want %s", err, want)
	}
}
