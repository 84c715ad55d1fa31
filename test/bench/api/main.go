// Command api times nothing itself. It gives commands.py what only the Go API can do: a merged export that runs no probes.
//
//	api RUN OUT
package main

import (
	"context"
	"fmt"
	"os"

	"carillon"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: api RUN OUT")
		os.Exit(2)
	}

	options := carillon.ExportOptions{Format: carillon.Merged, Out: os.Args[2], NoReference: true}
	if _, err := carillon.Export(context.Background(), carillon.Env{}, os.Args[1], options); err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}
