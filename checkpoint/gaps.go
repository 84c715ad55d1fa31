package checkpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"carillon/job"
	"carillon/objstore"
)

const gapVersion = 1

// Gap is a series of checkpoints that save_steps asked for, and that were not saved: those of the steps First, First+Every,
// and so on through Last.
type Gap struct {
	Version int    `json:"version"` // PutGap fills it in
	First   uint64 `json:"first"`
	Last    uint64 `json:"last"`
	Every   uint64 `json:"every"`
	Reason  string `json:"reason"`
}

// GapBetween returns the gap that HEAD leaves if it moves from one step to another, given save_steps. ok is false if there is none.
func GapBetween(from, to uint64, saveSteps int) (g Gap, ok bool) {
	if saveSteps <= 0 || to <= from {
		return Gap{}, false
	}

	every := uint64(saveSteps)
	g = Gap{First: (from/every + 1) * every, Last: (to - 1) / every * every, Every: every}
	return g, g.First <= g.Last
}

// String tells the user which checkpoints are missing, and why.
func (g Gap) String() string {
	if g.First == g.Last {
		return fmt.Sprintf("the checkpoint of step %d was not saved, because %s", g.First, g.Reason)
	}
	return fmt.Sprintf("the %d checkpoints of steps %d to %d were not saved, because %s",
		(g.Last-g.First)/g.Every+1, g.First, g.Last, g.Reason)
}

func gapPrefix(id job.ID) string { return string(id) + "/gaps/" }

// PutGap records the gap before the checkpoint with the given name. Call it before HEAD moves there. If the gap is
// recorded already, its reason stays.
func PutGap(ctx context.Context, store objstore.Store, id job.ID, before string, g Gap) error {
	g.Version = gapVersion
	b, err := json.Marshal(g)
	if err != nil {
		return err
	}

	err = store.PutIfAbsent(ctx, gapPrefix(id)+before, bytes.NewReader(b), int64(len(b)))
	if errors.Is(err, objstore.ErrExist) {
		return nil
	}
	return err
}

// Gaps returns the checkpoints that a job has failed to save, by step. It leaves out steps after HEAD's, and those that
// were repeated after a rollback, and have a checkpoint now.
func Gaps(ctx context.Context, store objstore.Store, id job.ID) ([]Gap, error) {
	recorded, err := readGaps(ctx, store, id)
	if err != nil {
		return nil, err
	}
	if len(recorded) == 0 {
		return nil, nil
	}

	head, _, err := ReadHead(ctx, store, id)
	if err != nil {
		return nil, err
	}
	stored, err := scan(ctx, store, id)
	if err != nil {
		return nil, err
	}

	// Records overlap if a commit has failed after its gap was recorded.
	missing := map[uint64]Gap{}
	for _, g := range recorded {
		for step := g.First; step <= min(g.Last, head.Step); step += g.Every {
			missing[step] = Gap{Version: g.Version, First: step, Last: step, Every: g.Every, Reason: g.Reason}
		}
	}
	for _, c := range stored {
		if len(c.manifests) > 0 {
			delete(missing, c.step)
		}
	}

	var gaps []Gap
	for _, step := range slices.Sorted(maps.Keys(missing)) {
		if n := len(gaps); n > 0 && gaps[n-1].isContinuedBy(missing[step]) {
			gaps[n-1].Last = step
		} else {
			gaps = append(gaps, missing[step])
		}
	}
	return gaps, nil
}

func (g Gap) isContinuedBy(next Gap) bool {
	return next.First == g.Last+g.Every && next.Every == g.Every && next.Reason == g.Reason
}

// readGaps returns all records of a job's gaps.
func readGaps(ctx context.Context, store objstore.Store, id job.ID) ([]Gap, error) {
	var keys []string
	err := store.List(ctx, gapPrefix(id), func(key string) error {
		keys = append(keys, key)
		return nil
	})
	if err != nil {
		return nil, err
	}

	gaps := make([]Gap, len(keys))
	for i, key := range keys {
		b, _, err := objstore.ReadAll(ctx, store, key)
		if err != nil {
			return nil, err
		}

		g := &gaps[i]
		if err := json.Unmarshal(b, g); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		if g.Version != gapVersion {
			return nil, fmt.Errorf("%s: unknown format version %d; this program supports %d", key, g.Version, gapVersion)
		}
		if g.Every == 0 || g.Every > g.First {
			return nil, fmt.Errorf("%s: every is %d; expected 1 to %d", key, g.Every, g.First)
		}
	}
	return gaps, nil
}
