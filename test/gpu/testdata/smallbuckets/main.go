// Command smallbuckets is the carillon program with small gradient buckets, so that it treats a tiny model like a large one.
package main

import (
	"carillon/cmd/internal/cli"
	"carillon/model"
)

func main() {
	model.UseSmallBuckets()
	cli.Main(cli.Carillon())
}
