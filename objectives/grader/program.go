package grader

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"carillon/internal/bounded"
	"carillon/internal/subprocess"
	"carillon/job"
)

const (
	maxProgramBytes = 64 << 10 // The limit is small, because a program's text is sent with the job's recipe.
	maxOutputBytes  = 1 << 20
	maxScore        = 1e3
)

// programTimeout limits one run of a program, which grades the answers of one lane. Only tests change it.
var programTimeout = 5 * time.Minute

// WithPrograms returns a copy of graders in which each Program that is a file name is replaced by the file's contents.
func WithPrograms(graders []job.Grader) ([]job.Grader, error) {
	graders = slices.Clone(graders)
	for i, g := range graders {
		if g.Program == "" || strings.HasPrefix(g.Program, "#!") {
			continue
		}

		text, err := readScript(g.Program)
		if err != nil {
			return nil, fmt.Errorf("graders[%d].program: %w", i, err)
		}
		graders[i].Program = text
	}
	return graders, nil
}

func readScript(path string) (string, error) {
	text, err := bounded.ReadFile(path, maxProgramBytes)
	if err != nil {
		return "", err
	}
	if !bytes.HasPrefix(text, []byte("#!")) || !utf8.Valid(text) {
		return "", fmt.Errorf("%s is not a script; expected UTF-8 text with a first line such as #!/usr/bin/env python3", path)
	}
	return string(text), nil
}

// runTwice runs a program on the answers, and again in reverse order. It returns an error if the scores differ.
// This catches most nondeterministic programs before they make two nodes disagree.
func runTwice(program string, answers []Answer, yield func() error) ([]float64, error) {
	scores, err := run(program, answers, yield)
	if err != nil {
		return nil, err
	}

	reversed := slices.Clone(answers)
	slices.Reverse(reversed)
	again, err := run(program, reversed, yield)
	if err != nil {
		return nil, err
	}
	slices.Reverse(again)

	for i := range scores {
		if scores[i] != again[i] {
			return nil, fmt.Errorf("it scored %.60q as %v, and then as %v; it must be deterministic",
				answers[i].Completion, scores[i], again[i])
		}
	}
	return scores, nil
}

// run gives a program a line of JSON for each answer, and reads a number for each. The program runs in an empty
// directory, and without the node's environment, which has the store's credentials. This is not a sandbox.
func run(program string, answers []Answer, yield func() error) ([]float64, error) {
	dir, err := os.MkdirTemp("", "carillon-grader")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	var input bytes.Buffer
	for _, a := range answers {
		if err := json.NewEncoder(&input).Encode(a); err != nil {
			return nil, err
		}
	}

	const script = "./grader"
	if err := os.WriteFile(filepath.Join(dir, script), []byte(program), 0o600); err != nil {
		return nil, err
	}

	// Run the interpreter named in the #! line instead of the script itself, because the temporary directory may be
	// mounted noexec.
	interpreter, _, _ := strings.Cut(strings.TrimPrefix(program, "#!"), "\n")
	var stdout limitedBuffer
	var stderr subprocess.Tail
	command := subprocess.Command{
		Args:   append(strings.Fields(interpreter), script),
		Dir:    dir,
		Env:    []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "LC_ALL=C.UTF-8", "PYTHONHASHSEED=0"},
		Stdin:  &input,
		Stdout: &stdout,
		Stderr: &stderr,
		Group:  subprocess.GuardedGroup,
	}

	err = runWithTimeout(command, yield)
	if len(stdout) > maxOutputBytes {
		return nil, errTooMuchOutput
	}
	if err != nil {
		messages := stderr.String()
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(messages[max(0, len(messages)-400):]))
	}
	return parseScores(string(stdout), len(answers))
}

// runWithTimeout runs a command until it ends, programTimeout passes or yield fails.
func runWithTimeout(command subprocess.Command, yield func() error) error {
	child, err := command.Start()
	if err != nil {
		return err
	}

	tooSlow := fmt.Errorf("it has not ended within %v", programTimeout)
	ctx, cancel := context.WithTimeoutCause(context.Background(), programTimeout, tooSlow)
	defer cancel()
	if err := child.Wait(ctx, yield); err != nil {
		return err
	}
	return child.Err()
}

var errTooMuchOutput = fmt.Errorf("it printed more than %d bytes; expected a line for each answer", maxOutputBytes)

// limitedBuffer keeps what is written to it, and fails after maxOutputBytes.
type limitedBuffer []byte

func (l *limitedBuffer) Write(p []byte) (int, error) {
	*l = append(*l, p...)
	if len(*l) > maxOutputBytes {
		return 0, errTooMuchOutput
	}
	return len(p), nil
}

func parseScores(output string, n int) (scores []float64, err error) {
	for line := range strings.Lines(strings.TrimSpace(output)) {
		x, err := strconv.ParseFloat(strings.TrimSpace(line), 64)
		isScore := err == nil && math.Abs(x) <= maxScore
		if !isScore {
			return nil, fmt.Errorf("line %d of its output is %.60q; expected a number from %v to %v",
				len(scores)+1, line, -maxScore, maxScore)
		}
		scores = append(scores, x)
	}

	if len(scores) != n {
		return nil, fmt.Errorf("it printed %d scores for %d answers; expected a line for each", len(scores), n)
	}
	return scores, nil
}
