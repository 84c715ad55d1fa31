// Command smallbuckets is the carillon program with small gradient buckets, so that it treats a tiny model like a large one.
// The tests in test/gpu build it. It is here because only packages below cmd may import package cli.
package main

import (
	"carillon/cmd/internal/cli"
	"carillon/model"
)

func main() {
	model.UseSmallBuckets()
	cli.Main(cli.Carillon())
}
