// Command node is `carillon node` as a standalone program: it adds this machine to a cluster.
package main

import "carillon/cmd/internal/cli"

func main() { cli.Main(cli.Node()) }
