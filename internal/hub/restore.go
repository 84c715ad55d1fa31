package hub

import (
	"context"
	"fmt"
	"sync"
)

// madeDir is a derived model or an outline that this process has used.
type madeDir struct {
	source  string
	restore func(context.Context) error
}

// madeDirs maps a directory to its madeDir. A job refers to its base model by that directory, for much longer than the cache must last.
var madeDirs sync.Map

func remember(dir, source string, restore func(context.Context) error) {
	madeDirs.Store(dir, madeDir{source: source, restore: restore})
}

func remembered(dir string) (madeDir, bool) {
	value, _ := madeDirs.Load(dir)
	m, ok := value.(madeDir)
	return m, ok
}

// Restore makes a directory of Carillon's cache again, if it has been removed or damaged since Locate or Extend returned it to this
// process. It does nothing for other directories. Call it before the files are read after a long time.
func Restore(ctx context.Context, dir string) error {
	m, ok := remembered(dir)
	if !ok {
		return nil
	}

	if err := m.restore(ctx); err != nil {
		return fmt.Errorf("restore the copy of %s in the cache: %w", Portable(dir), err)
	}
	return nil
}

// checkDerived verifies a derived model that is named by its directory, and makes it again if it can.
func (c Client) checkDerived(ctx context.Context, dir string) error {
	if _, ok := remembered(dir); ok {
		return Restore(ctx, dir)
	}

	if source := sourceOf(convertedDir, dir); source != dir {
		_, _ = c.withSafetensors(ctx, source) // An intact copy is enough, so it is no error if its source is gone.
	}
	return CheckCopy(dir)
}
