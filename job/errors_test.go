package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"syscall"
	"testing"
)

func TestBadInputMarksOnlyTheInputsFaults(t *testing.T) {
	for cause, want := range map[error]bool{
		os.ErrNotExist: true, errors.New("no examples"): true,
		context.Canceled: false, context.DeadlineExceeded: false, syscall.ENOSPC: false, syscall.EIO: false, &url.Error{Err: io.EOF}: false,
	} {
		wrapped := fmt.Errorf("x.csv: %w", cause)
		err := BadInput(wrapped)
		if _, marked := errors.AsType[*InputError](err); marked != want || !errors.Is(err, cause) || err.Error() != wrapped.Error() {
			t.Errorf("%v: got %v, marked %t; want the same error, marked %t", wrapped, err, marked, want)
		}
		if BadInput(err) != err {
			t.Errorf("%v is marked twice", err)
		}
	}

	if err := BadInput(nil); err != nil {
		t.Errorf("nil becomes %v", err)
	}
}
