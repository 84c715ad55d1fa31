package node

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"carillon/internal/errcode"
	"carillon/objectives/grader"
	"carillon/objstore"
)

func TestErrorsSayWhoIsAtFault(t *testing.T) {
	for err, want := range map[error]errcode.Code{
		syscall.ENOSPC:        errcode.MachineFault,
		syscall.EACCES:        errcode.MachineFault,
		objstore.ErrTemporary: errcode.StoreUnavailable,
		objstore.ErrNotExist:  errcode.StoreUnavailable,
		objstore.ErrFull:      errcode.StoreFull,
		grader.ErrNotAllowed:  "",
	} {
		if got := withErrorCode(fmt.Errorf("start: %w", err)); errcode.Of(got) != want || !errors.Is(got, err) {
			t.Errorf("%v has the code %q, want %q", got, errcode.Of(got), want)
		}
	}
}
