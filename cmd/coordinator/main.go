// Command coordinator is `carillon coordinator` as a standalone program: it runs a
// coordinator of a cluster.
package main

import "carillon/cmd/internal/cli"

func main() { cli.Main(cli.Coordinator()) }
