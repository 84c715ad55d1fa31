// Package preview plans a recipe in a child process, for programs that read untrusted data.
//
// # How
//
// Run sends the recipe to a child, which plans it and answers with the text of carillon preview. The child watches its own memory.
//
// # Failure
//
// A small file can need any amount of memory: a compressed one, or a table with millions of columns. That ends the child, and is a
// *job.InputError. If the context ends, the child is killed, whatever it is doing.
//
// # Who decides
//
// The caller sets the limit. All else is as in package plan.
package preview

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"carillon/internal/errcode"
	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/run"
)

// Verb is the first argument of the child.
const Verb = "planner"

// request is the line that the child reads.
type request struct {
	Env      run.Env
	Recipe   job.Recipe
	Rows     int
	MaxBytes int64
}

// reply is the line that the child writes, after replyMark.
type reply struct {
	Text, Error string
	ErrorCode   errcode.Code
	BadInput    bool
}

const replyMark = "\nreply: "

// Run returns the preview of a recipe, with a number of rows. maxBytes limits the memory for planning it; 0 is no limit.
func Run(ctx context.Context, env run.Env, recipe job.Recipe, rows int, maxBytes int64) (string, error) {
	program, err1 := subprocess.Self()
	line, err2 := json.Marshal(request{env, recipe, rows, maxBytes})
	if err := cmp.Or(err1, err2); err != nil {
		return "", err
	}
	var out output
	child, err := subprocess.Start(Verb, []string{program, Verb}, nil, &out)
	if err != nil {
		return "", err
	}
	defer context.AfterFunc(ctx, func() { _ = child.Kill() })() // it fails only if the child has ended
	_ = child.WriteStdin(string(line) + "\n")                   // likewise
	<-child.Done()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	return out.result(child.ExitError())
}

// output is what the child and its libraries have written.
type output struct{ bytes.Buffer }

// Close implements io.Closer.
func (*output) Close() error { return nil }

func (o *output) result(exitError error) (string, error) {
	var r reply
	_, line, _ := strings.Cut(o.String(), replyMark)
	switch err := json.NewDecoder(strings.NewReader(line)).Decode(&r); {
	case err != nil:
		return "", fmt.Errorf("the process that reads the data has ended: %w", exitError)
	case r.BadInput:
		return "", job.BadInput(errcode.New(r.ErrorCode, r.Error))
	case r.Error != "":
		return "", errcode.New(r.ErrorCode, r.Error)
	}
	return r.Text, nil
}
