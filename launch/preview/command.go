package preview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/internal/errcode"
	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/launch/plan"
	"carillon/run/report"
)

// Command is the child of Run. Its process must exit when it returns, because the planning may still be running.
func Command(ctx context.Context, _ []string, stdin io.Reader, out io.Writer) error {
	var r request
	if err := json.NewDecoder(stdin).Decode(&r); err != nil {
		return err
	}
	ctx, cancel := subprocess.Context(ctx, stdin)
	defer cancel()
	replies := make(chan reply, 2)
	go func() { replies <- newReply(r.preview(ctx)) }()
	if r.MaxBytes > 0 {
		go func() { replies <- newReply("", awaitLimit(r.MaxBytes)) }()
	}
	text, err := json.Marshal(<-replies)
	if err == nil {
		_, err = fmt.Fprintf(out, "%s%s\n", replyMark, text)
	}
	return err
}

func (r request) preview(ctx context.Context) (string, error) {
	p, err := plan.Make(ctx, r.Env, r.Recipe)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = report.Preview{Spec: p.Spec, Rows: p.Preview(r.Rows), Report: p.Report()}.WriteText(&text, false)
	return text.String(), err
}

func newReply(text string, err error) reply {
	if err == nil {
		return reply{Text: text}
	}
	_, isInput := errors.AsType[*job.InputError](err)
	return reply{Error: err.Error(), ErrorCode: errcode.Of(err), BadInput: isInput}
}

// awaitLimit returns when the heap is larger than maxBytes.
func awaitLimit(maxBytes int64) error {
	debug.SetMemoryLimit(maxBytes / 4 * 3) // so that garbage does not count
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	for range time.Tick(10 * time.Millisecond) {
		metrics.Read(heap)
		if heap[0].Value.Uint64() > uint64(maxBytes) {
			break
		}
	}
	return job.BadInput(fmt.Errorf(
		"reading the data takes more than %s of memory: use a smaller file, or JSON Lines, which is streamed",
		humanize.Bytes(uint64(maxBytes))))
}
