package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const (
	commandTitle = "`train` for the email classifier, from start to end, s"
	chatTitle    = "`chat` with SmolLM2, tokens/s"
)

// command times "carillon train" for the email classifier from start to end, and the same job in Hugging Face's
// Trainer. An extra first run starts with an empty compilation cache, and is reported separately as "cold".
func (j *jobs) command(ctx context.Context) ([][]string, error) {
	// The dry run downloads the model and XLA, so that no measurement includes a download.
	if _, err := timeOf(j.train(ctx, mails, "--dry-run", "--out", filepath.Join(j.dir, "dry"))); err != nil {
		return nil, err
	}

	cache, err := emptyCache(j.dir)
	if err != nil {
		return nil, err
	}

	out := func(side string, i int) string { return filepath.Join(j.dir, fmt.Sprint(side, i)) }
	ours := func(i int) (usage, error) {
		cmd := j.train(ctx, mails, "--out", out("ours", i))
		cmd.Env = append(cmd.Environ(), cache)
		return wallTime(cmd)
	}

	first, err := ours(j.pairs)
	if err != nil {
		return nil, err
	}
	same, err := trainerJobOf(out("ours", j.pairs))
	if err != nil {
		return nil, err
	}

	all, err := inTurns(j.pairs, ours, func(i int) (usage, error) { return same.whole(ctx, out("theirs", i)) })
	if err != nil {
		return nil, err
	}
	return commandLines(all, first), nil
}

// whole runs the entire job with Hugging Face's Trainer, and returns the wall time of the Python process.
func (t *trainerJob) whole(ctx context.Context, out string) (usage, error) {
	text, err := json.Marshal(t)
	if err != nil {
		return usage{}, err
	}

	cmd := trainerCommand(ctx, "whole", out)
	cmd.Stdin = bytes.NewReader(text)
	return wallTime(cmd)
}

func wallTime(cmd *exec.Cmd) (usage, error) {
	seconds, err := timeOf(cmd)
	return usage{wall: seconds}, err
}

func commandLines(all pairs, first usage) [][]string {
	theirs := all.cell("%.1f", func(p pair) float64 { return p.theirs.wall })
	return [][]string{
		{commandTitle, all.cell("%.1f", func(p pair) float64 { return p.ours.wall }), theirs, all.ratio(pair.share)},
		{
			"the same, cold, s", fmt.Sprintf("%.1f", first.wall), theirs,
			all.cell("%.2f", func(p pair) float64 { return first.wall / p.theirs.wall }),
		},
	}
}

// question makes the model give an answer of about two dozen tokens, which ends before the length limit.
const question = "Describe a church bell in one sentence."

// chat compares the generation speed of "carillon chat" with that of transformers. Each program is started once,
// and its first answer is a warm-up that is not counted.
func (j *jobs) chat(ctx context.Context) (lines [][]string, err error) {
	theirs, err := startStepper(ctx, nil, os.Getenv(pythonEnv), jobsScript, "chat", smolLM, question)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, theirs.end()) }()

	ours, err := startChild(exec.CommandContext(ctx, j.exe, "chat", smolLM))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, ours.end()) }()

	pieces := theirs.first.Pieces
	if _, err := ask(ours, pieces); err != nil {
		return nil, err
	}

	askOurs := func(int) (usage, error) { return ask(ours, pieces) }
	askTheirs := func(int) (usage, error) {
		err := theirs.step()
		return usage{wall: theirs.last.Seconds}, err
	}
	all, err := inTurns(j.pairs, askOurs, askTheirs)
	if err != nil {
		return nil, err
	}
	return [][]string{chatLine(all, float64(len(pieces)-1))}, nil
}

// ask sends the question to "carillon chat" in a new conversation, and times the answer. pieces are its expected tokens.
func ask(chat *child, pieces []string) (usage, error) {
	if _, err := fmt.Fprintf(chat.in, "/new\n%s\n", question); err != nil {
		return usage{}, err
	}
	return timeAnswer(chat.out, pieces)
}

// timeAnswer reads an answer that must have the given tokens, and returns the time from its first token to its last.
func timeAnswer(r io.Reader, pieces []string) (u usage, err error) {
	want := strings.Join(pieces, "") + "\n"
	got := ""
	buf := make([]byte, 4096)
	var start time.Time

	for got != want {
		n, err := r.Read(buf)
		got += string(buf[:n])
		if err != nil || !strings.HasPrefix(want, got) {
			return u, errors.Join(fmt.Errorf("the answer begins with %q, but that of transformers is %q", got, want), err)
		}

		if start.IsZero() {
			start = time.Now()
			// The clock must start at the first token. If this read returned more, their time would go uncounted.
			if got != pieces[0] {
				return u, fmt.Errorf("the answer begins with %q at once, not with its first token", got)
			}
		}

		onlyFinalNewline := len(got)-n >= len(want)-1
		if !onlyFinalNewline {
			u.wall = time.Since(start).Seconds()
		}
	}
	return u, nil
}

func chatLine(all pairs, tokens float64) []string {
	return []string{
		chatTitle,
		all.cell("%.1f", func(p pair) float64 { return tokens / p.ours.wall }),
		all.cell("%.1f", func(p pair) float64 { return tokens / p.theirs.wall }),
		all.ratio(func(p pair) float64 { return 1 / p.share() }),
	}
}
