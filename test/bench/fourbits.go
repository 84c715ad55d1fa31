package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"path/filepath"
	"time"
)

// fourBits times a generated token with 4-bit weights, beside the same adapter on the float32 weights. A mixture of experts should
// be slowed no more than a dense model, because its kernel expands only the experts that a token uses.
func (j *jobs) fourBits(ctx context.Context, base string) (lines [][]string, err error) {
	dir := filepath.Join(j.dir, "run")
	train := j.train(ctx, []string{"recipes/data/bell.jsonl", "--base", base}, "--limit", "1", "--out", dir, "--answers", "0",
		"--set", "load_in_4bit=true", "--set", "batch_size=1", "--set", "max_steps=1", "--set", "val_set_size=0", "--set", "watch=none")
	if _, err := timeOf(train); err != nil {
		return nil, err
	}

	var sides []func(int) (usage, error)
	for _, weights := range []string{"--unquantized=false", "--unquantized"} {
		chat, startErr := startChild(exec.CommandContext(ctx, j.exe, "chat", dir, "--max-new-tokens", "16", weights))
		if startErr != nil {
			return nil, startErr
		}
		defer func() { err = errors.Join(err, chat.end()) }()

		ask := func(int) (usage, error) {
			if _, err := fmt.Fprintf(chat.in, "/new\n%s\n", question); err != nil {
				return usage{}, err
			}
			return timePerToken(chat.out)
		}
		if _, err := ask(0); err != nil { // The first answer waits for the compiler.
			return nil, err
		}
		sides = append(sides, ask)
	}

	all, err := inTurns(j.pairs, sides[0], sides[1])
	if err != nil {
		return nil, err
	}

	return [][]string{{
		path.Base(base),
		all.cell("%.0f", func(p pair) float64 { return 1000 * p.ours.wall }),
		all.cell("%.0f", func(p pair) float64 { return 1000 * p.theirs.wall }),
		all.ratio(pair.share),
	}}, nil
}

// timePerToken reads an answer of one line, and returns the mean time between its tokens. chat writes each token by itself.
func timePerToken(r io.Reader) (usage, error) {
	var arrivals []time.Time
	buf := make([]byte, 4096)

	for {
		n, err := r.Read(buf)
		if err != nil {
			return usage{}, err
		}

		token, isLast := bytes.CutSuffix(buf[:n], []byte("\n"))
		if len(token) > 0 {
			arrivals = append(arrivals, time.Now())
		}
		if isLast {
			break
		}
	}

	intervals := len(arrivals) - 1
	if intervals < 1 {
		return usage{}, errors.New("the answer has arrived at once, not token by token")
	}
	return usage{wall: arrivals[intervals].Sub(arrivals[0]).Seconds() / float64(intervals)}, nil
}
