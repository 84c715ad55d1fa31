// Command smallbuckets is carillon, but treats a tiny model like a large one.
package main

import (
	"carillon/cmd/internal/cli"
	"carillon/model"
)

func main() {
	model.UseSmallBuckets()
	cli.Main(cli.Carillon())
}
