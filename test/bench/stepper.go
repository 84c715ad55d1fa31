package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// stepper is a child process that runs steps on request, in Carillon or in PyTorch.
type stepper struct {
	child
	stderr      *bytes.Buffer
	first, last stepReport
}

func startStepper(ctx context.Context, env []string, name string, args ...string) (*stepper, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(cmd.Environ(), env...)
	s := &stepper{stderr: &bytes.Buffer{}}
	cmd.Stderr = s.stderr

	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.child = child{cmd: cmd, in: in, out: bufio.NewReader(out)}

	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if err := s.readReport(); err != nil {
		return nil, errors.Join(err, s.end())
	}
	s.first = s.last

	return s, nil
}

// step runs a step and reads its report.
func (s *stepper) step() error {
	if _, err := s.in.Write([]byte("\n")); err != nil {
		return fmt.Errorf("%v: %w\n%s", s.cmd.Args, err, s.stderr)
	}
	return s.readReport()
}

// finish closes the child's input, and reads the final report that it then prints, which has its peak memory.
func (s *stepper) finish() error {
	if err := s.in.Close(); err != nil {
		return err
	}
	return s.readReport()
}

// readReport reads the next report into s.last.
func (s *stepper) readReport() error {
	line, err := s.out.ReadBytes('\n')
	if err != nil {
		return fmt.Errorf("%v: %w\n%s", s.cmd.Args, err, s.stderr)
	}
	s.last = stepReport{}
	return json.Unmarshal(line, &s.last)
}

// end waits until the process has ended. Its input may be closed already.
func (s *stepper) end() error {
	if err := s.in.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		return err
	}
	return s.cmd.Wait()
}
