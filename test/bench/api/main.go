// Command api gives commands.py what only the Go API can do.
//
//	api export RUN OUT    writes a merged export, and runs no probes
//	api predict RUN N     prints the seconds in which an open model classifies the JSON list of texts on standard input, N in a call
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"carillon"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) == 3 && args[0] == "export":
		options := carillon.ExportOptions{Format: carillon.Merged, Out: args[2], NoReference: true}
		_, err := carillon.Export(ctx, carillon.Env{}, args[1], options)
		return err

	case len(args) == 3 && args[0] == "predict":
		atOnce, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		return predict(ctx, args[1], atOnce)
	}
	return errors.New("usage: api export RUN OUT, or api predict RUN N")
}

func predict(ctx context.Context, name string, atOnce int) error {
	var texts []string
	if err := json.NewDecoder(os.Stdin).Decode(&texts); err != nil {
		return err
	}

	model, err := carillon.Open(ctx, carillon.Env{}, name)
	if err != nil {
		return err
	}
	defer model.Close()

	began := time.Now()
	for some := range slices.Chunk(texts, atOnce) {
		if _, err := model.Predict(ctx, some...); err != nil {
			return err
		}
	}

	fmt.Println(time.Since(began).Seconds())
	return nil
}
