// Command carillon fine-tunes language models on one machine or many, and runs the result.
package main

import "carillon/cmd/internal/cli"

func main() { cli.Main(cli.Carillon()) }
