// Command smallbuckets is the carillon program with small gradient buckets, so that it treats a tiny model like a large one.
// The tests in test/gpu build it. It is here because only packages below cmd may import package cli.
package main

import (
	"os"
	"slices"
	"strings"

	"carillon/cmd/internal/cli"
	"carillon/model"
)

func main() {
	// With ON_NODE=n2:NAME=VALUE, only the node n2 gets that environment variable.
	node, variable, _ := strings.Cut(os.Getenv("ON_NODE"), ":")
	if name, value, ok := strings.Cut(variable, "="); ok && slices.Contains(os.Args, node) {
		_ = os.Setenv(name, value)
	}

	model.UseSmallBuckets()
	cli.Main(cli.Carillon())
}
