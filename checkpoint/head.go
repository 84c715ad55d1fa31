package checkpoint

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"

	"carillon/job"
	"carillon/objstore"
)

// These errors reject a checkpoint that must not become HEAD.
var (
	// ErrDeposed says that HEAD belongs to a different ledger than the caller's, or has a newer incarnation or term.
	ErrDeposed = errors.New("another leader has taken over HEAD")
	// ErrOutdated says that HEAD names a later step, or a later generation.
	ErrOutdated = errors.New("HEAD already names a newer checkpoint")
)

// ErrDamagedHead says that a job's HEAD cannot be parsed. RestoreTo replaces it. An error that wraps it also matches ErrDamaged.
var ErrDamagedHead error = damagedError("HEAD is damaged")

// Head is the content of a job's HEAD object, which points to the newest checkpoint. The pair (Incarnation, Term) is
// the writer's fencing token, and (Generation, Step) identifies the checkpoint. Neither pair may decrease.
type Head struct {
	Version     int    `json:"version"`
	Ledger      string `json:"ledger,omitempty"`         // id of the ledger that has claimed the job
	Identity    string `json:"identity,omitempty"`       // the manifest's, or that of the job that has claimed the name, if known
	Incarnation uint64 `json:"incarnation"`              // increases when a different ledger claims the job, and with each rollback
	Term        uint64 `json:"term"`                     // Raft term of the leader that wrote HEAD
	Generation  uint64 `json:"generation"`               // number of rollbacks so far
	Step        uint64 `json:"step"`                     // step of the checkpoint
	Manifest    string `json:"manifest"`                 // object key of the manifest; "" if nothing is saved yet
	EvalDue     bool   `json:"evaluation_due,omitempty"` // the checkpoint was saved before its evaluation had finished
	Untested    bool   `json:"untested,omitempty"`       // the checkpoint was saved before all devices had passed their test
	Nonce       string `json:"nonce"`                    // random value by which a writer recognizes its own write
}

// String formats the incarnation, term, generation and step for error messages.
func (h Head) String() string {
	return fmt.Sprintf("incarnation %d term %d generation %d step %d", h.Incarnation, h.Term, h.Generation, h.Step)
}

// IsClaimedByOther reports whether HEAD belongs to a ledger other than the given one. Comparing incarnations is not
// enough to detect that, because they restart at 1 if a user deletes the job's directory.
func (h Head) IsClaimedByOther(ledger string) bool {
	return h.Ledger != "" && h.Ledger != ledger
}

// IsRebuilt reports whether RestoreTo has written HEAD in place of a damaged one, and no ledger has claimed it since.
func (h Head) IsRebuilt() bool { return h.Ledger == "" && h.Manifest != "" }

// MayExist reports whether a job may have a HEAD. It returns true if the store cannot be read.
func MayExist(ctx context.Context, store objstore.Store, id job.ID) bool {
	_, _, err := ReadHead(ctx, store, id)
	return !errors.Is(err, objstore.ErrNotExist)
}

// ReadHead returns HEAD and its ETag for a compare-and-swap. The error is objstore.ErrNotExist if there is no HEAD. With
// ErrDamagedHead, the ETag is valid.
func ReadHead(ctx context.Context, store objstore.Store, id job.ID) (Head, string, error) {
	b, tag, err := objstore.ReadAll(ctx, store, HeadKey(id))
	if err != nil {
		return Head{}, "", err
	}

	h, err := parseHead(b)
	if errors.Is(err, ErrDamagedHead) {
		return Head{}, tag, fmt.Errorf("%s: %w; choose a checkpoint for it with carillon checkpoints list and restore", HeadKey(id), err)
	}
	if err != nil {
		return Head{}, "", fmt.Errorf("%s: %w", HeadKey(id), err)
	}
	return h, tag, nil
}

func parseHead(b []byte) (h Head, err error) {
	if err := json.Unmarshal(b, &h); err != nil {
		return Head{}, fmt.Errorf("%w (%w)", ErrDamagedHead, err)
	}

	if h.Version == 0 {
		return Head{}, fmt.Errorf("%w (it has no format version)", ErrDamagedHead)
	}

	h.migrate()
	if h.Version != Version {
		return Head{}, fmt.Errorf("unknown format version %d; this program supports %d", h.Version, Version)
	}
	if _, ok := manifestHash(h.Manifest); h.Manifest != "" && !ok {
		return Head{}, fmt.Errorf("%w (%q is not the key of a manifest)", ErrDamagedHead, h.Manifest)
	}
	return h, nil
}

func newNonce() string {
	var random [16]byte
	rand.Read(random[:]) // never fails (crypto/rand)
	return hex.EncodeToString(random[:])
}

// maxRefusedSwaps limits the retries of a compare-and-swap that the store refuses although HEAD's ETag is unchanged.
const maxRefusedSwaps = 10

// moveHead replaces HEAD with update(current HEAD), by compare-and-swap. If another writer was faster, it reads HEAD
// again and retries. If the reply to a successful swap was lost, it recognizes its own write by the nonce. update
// returns its argument to leave HEAD unchanged.
func moveHead(ctx context.Context, store objstore.Store, id job.ID, update func(current Head) (Head, error)) (Head, error) {
	nonce := newNonce()
	lastTag := ""
	refused := 0
	for {
		current, tag, err := ReadHead(ctx, store, id)
		if err != nil && !errors.Is(err, objstore.ErrNotExist) {
			return Head{}, err
		}
		if current.Nonce == nonce {
			return current, nil
		}

		next, err := update(current)
		if err != nil {
			return current, err
		}
		if next == current {
			return current, nil
		}

		next.Version = Version
		next.Nonce = nonce
		b, err := json.Marshal(next)
		if err != nil {
			return Head{}, fmt.Errorf("%s: %w", HeadKey(id), err)
		}

		_, err = store.CompareAndSwap(ctx, HeadKey(id), tag, b)
		if err == nil {
			return next, nil
		}
		if !errors.Is(err, objstore.ErrStale) {
			return Head{}, err
		}

		if tag != lastTag {
			lastTag = tag
			refused = 0
		}
		if refused == maxRefusedSwaps {
			// HEAD has not changed, so the refusals are not caused by another writer.
			return Head{}, fmt.Errorf("%s: the store returns the tag %q but refuses to swap with it; check if a proxy changes ETags",
				HeadKey(id), tag)
		}
		refused++
	}
}

// Commit makes m the newest checkpoint of its job. It checks that all chunks are stored, stores the manifest, and
// moves HEAD to it. The argument leader identifies the caller by Ledger, Incarnation and Term, and sets Untested;
// its other fields are ignored.
//
// The error is a *MissingError if chunks are missing, and ErrDeposed or ErrOutdated if m must not become HEAD.
// Committing the same checkpoint again is not an error, even in a later term.
func Commit(ctx context.Context, store objstore.Store, leader Head, m Manifest) (Head, error) {
	m.Version = Version
	m.StateVersion = stateVersion
	b, key, err := m.encode()
	if err != nil {
		return Head{}, err
	}

	next := leader
	next.Identity = m.Identity
	next.Generation = m.Generation
	next.Step = m.Step
	next.Manifest = key
	next.EvalDue = m.EvalDue

	update := func(current Head) (Head, error) {
		if err := next.checkFollows(current); err != nil {
			return current, err
		}

		saved, err := m.alreadySaved(ctx, store, current, key)
		if err != nil {
			return current, err
		}
		if saved {
			return current, nil
		}
		return next, nil
	}

	// Check that HEAD would move before writing anything.
	previous, _, err := ReadHead(ctx, store, m.Job)
	if err != nil && !errors.Is(err, objstore.ErrNotExist) {
		return Head{}, err
	}
	planned, err := update(previous)
	if err != nil {
		return previous, err
	}
	if planned == previous {
		return previous, nil
	}

	if err := checkStored(ctx, store, m); err != nil {
		return Head{}, err
	}
	if err := objstore.PutOnce(ctx, store, key, b); err != nil {
		return Head{}, err
	}

	moved, err := moveHead(ctx, store, m.Job, update)
	if err != nil {
		return moved, err
	}

	// A checkpoint that was saved before its evaluation is committed again once the evaluation is done. Remove the
	// first manifest then. A failure is harmless, because the two differ only by the evaluation.
	sameCheckpoint := path.Dir(previous.Manifest) == path.Dir(key)
	if previous.EvalDue && moved.Manifest == key && sameCheckpoint {
		_ = store.Remove(ctx, previous.Manifest)
	}
	return moved, nil
}

// alreadySaved reports whether committing m is unnecessary, because HEAD already points to its state. HEAD may point
// to a different manifest of that state, which an earlier ledger wrote. If m adds an evaluation that this manifest
// lacks, m does not count as saved.
//
// A different digest at the same step is an error, because training is deterministic.
func (m Manifest) alreadySaved(ctx context.Context, store objstore.Store, current Head, key string) (bool, error) {
	if current.Manifest == "" || current.Generation != m.Generation || current.Step != m.Step {
		return false, nil
	}
	if current.Manifest == key {
		return true, nil
	}

	other, err := readManifest(ctx, store, current.Manifest)
	if err != nil {
		return false, err
	}
	if other.Digest != m.Digest {
		return false, fmt.Errorf("job %s step %d has two digests: %s in the store, %s in the new one",
			m.Job, m.Step, other.Digest, m.Digest)
	}

	addsEvaluation := other.EvalDue && !m.EvalDue
	return !addsEvaluation, nil
}

// checkFollows returns ErrDeposed or ErrOutdated if h must not replace the current HEAD.
func (h Head) checkFollows(current Head) error {
	olderLeader := cmp.Or(cmp.Compare(h.Incarnation, current.Incarnation), cmp.Compare(h.Term, current.Term)) < 0
	olderCheckpoint := cmp.Or(cmp.Compare(h.Generation, current.Generation), cmp.Compare(h.Step, current.Step)) < 0

	switch {
	case current.IsClaimedByOther(h.Ledger) || olderLeader:
		return fmt.Errorf("move HEAD from %v to %v: %w", current, h, ErrDeposed)
	case olderCheckpoint:
		return fmt.Errorf("move HEAD from %v to %v: %w", current, h, ErrOutdated)
	}
	return nil
}
