package cli

import (
	"context"
	"errors"
	"testing"

	"github.com/spf13/cobra"

	"carillon"
)

func TestAnInterruptEndsPlanningThatIgnoresIt(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	cmd := &cobra.Command{}
	cmd.SetContext(ctx)

	_, err := planUntilInterrupted(cmd, func() (*carillon.Plan, error) {
		interrupt()
		<-t.Context().Done()
		return &carillon.Plan{}, nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the cancellation", err)
	}
}
