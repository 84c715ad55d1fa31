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

// Head names the newest checkpoint of a job. (Incarnation, Term) never decreases, nor does
// (Generation, Step).
type Head struct {
	Version     int    `json:"version"`
	Ledger      string `json:"ledger,omitempty"`         // random id of the ledger that has claimed the job
	Incarnation uint64 `json:"incarnation"`              // increases when another ledger claims the job, and when HEAD goes back
	Term        uint64 `json:"term"`                     // raft term of the leader that wrote it
	Generation  uint64 `json:"generation"`               // number of rollbacks so far
	Step        uint64 `json:"step"`                     // step of the checkpoint that it names
	Manifest    string `json:"manifest"`                 // key of the manifest; "" if nothing is saved yet
	EvalDue     bool   `json:"evaluation_due,omitempty"` // copy of Manifest.EvalDue
	Nonce       string `json:"nonce"`                    // random value by which a writer recognizes its own write
}

// String returns the numbers that order heads.
func (h Head) String() string {
	return fmt.Sprintf("incarnation %d term %d generation %d step %d", h.Incarnation, h.Term, h.Generation, h.Step)
}

// IsClaimedByOther reports whether HEAD belongs to a ledger other than the given one. That ledger's
// incarnation may even be lower, if a user has deleted the job's directory in between.
func (h Head) IsClaimedByOther(ledger string) bool {
	return h.Ledger != "" && h.Ledger != ledger
}

// MayExist reports whether a job may have a HEAD. It returns true if the store cannot be read.
func MayExist(ctx context.Context, store objstore.Store, id job.ID) bool {
	_, _, err := ReadHead(ctx, store, id)
	return !errors.Is(err, objstore.ErrNotExist)
}

// ReadHead returns HEAD and its tag. The error is objstore.ErrNotExist if there is none.
func ReadHead(ctx context.Context, store objstore.Store, id job.ID) (Head, string, error) {
	b, tag, err := objstore.ReadAll(ctx, store, HeadKey(id))
	if err != nil {
		return Head{}, "", err
	}

	h, err := parseHead(b)
	if err != nil {
		return Head{}, "", fmt.Errorf("%s: %w", HeadKey(id), err)
	}
	return h, tag, nil
}

func parseHead(b []byte) (h Head, err error) {
	if err := json.Unmarshal(b, &h); err != nil {
		return Head{}, err
	}

	if h.Version != Version {
		return Head{}, fmt.Errorf("unknown format version %d; this program supports %d", h.Version, Version)
	}
	if _, ok := manifestHash(h.Manifest); h.Manifest != "" && !ok {
		return Head{}, fmt.Errorf("%q is not the key of a manifest", h.Manifest)
	}
	return h, nil
}

// maxRefusedSwaps is how often the store may refuse a swap although HEAD's tag has not
// changed.
const maxRefusedSwaps = 10

// moveHead replaces HEAD by what next returns for the current one, by compare-and-swap. If
// another writer was faster, it calls next again. If the reply to a swap was lost, it
// recognizes its own write by the nonce. next returns the same head if there is nothing to
// do.
func moveHead(ctx context.Context, store objstore.Store, id job.ID, next func(now Head) (Head, error)) (Head, error) {
	var random [16]byte
	rand.Read(random[:]) // never fails (crypto/rand)
	nonce := hex.EncodeToString(random[:])

	lastTag := ""
	refused := 0
	for {
		now, tag, err := ReadHead(ctx, store, id)
		if err != nil && !errors.Is(err, objstore.ErrNotExist) {
			return Head{}, err
		}
		if now.Nonce == nonce {
			return now, nil
		}

		to, err := next(now)
		if err != nil {
			return now, err
		}
		if to == now {
			return now, nil
		}

		to.Version = Version
		to.Nonce = nonce
		b, err := json.Marshal(to)
		if err != nil {
			return Head{}, fmt.Errorf("%s: %w", HeadKey(id), err)
		}

		_, err = store.CompareAndSwap(ctx, HeadKey(id), tag, b)
		switch {
		case err == nil:
			return to, nil
		case !errors.Is(err, objstore.ErrStale):
			return Head{}, err
		case tag != lastTag:
			lastTag = tag
			refused = 1
		case refused == maxRefusedSwaps:
			// HEAD has not changed, so the refusals are not caused by another writer.
			return Head{}, fmt.Errorf("%s: the store returns the tag %q but refuses to swap with it; check if a proxy changes ETags",
				HeadKey(id), tag)
		default:
			refused++
		}
	}
}

// Claim takes over a job's HEAD for the ledger that by names. The incarnation in HEAD increases
// above both the old one and by.Incarnation (the first is 1), and HEAD still names the same
// checkpoint. Leaders of other ledgers get ErrDeposed from now on. If the ledger already owns
// HEAD, Claim changes nothing, and a leader whose successor has claimed it gets
// ErrDeposed.
func Claim(ctx context.Context, store objstore.Store, id job.ID, by Head) (Head, error) {
	return moveHead(ctx, store, id, func(now Head) (Head, error) {
		if by.Ledger != "" && now.Ledger == by.Ledger {
			if now.Term > by.Term {
				return now, fmt.Errorf("claim HEAD at %v in term %d: %w", now, by.Term, ErrDeposed)
			}
			return now, nil
		}

		now.Incarnation = max(now.Incarnation, by.Incarnation) + 1
		now.Ledger = by.Ledger
		now.Term = by.Term
		return now, nil
	})
}

// Commit makes m the newest checkpoint of its job. It checks that all chunks are stored
// (else the error is a *MissingError), stores the manifest, and moves HEAD to it. leader
// has the ledger, incarnation and term of the caller; its other fields are ignored. ErrDeposed and
// ErrOutdated say that m must not become HEAD. It is not an error to commit the same checkpoint
// again, even in another term.
func Commit(ctx context.Context, store objstore.Store, leader Head, m Manifest) (Head, error) {
	m.Version = Version
	m.StateVersion = stateVersion
	b, key, err := m.encode()
	if err != nil {
		return Head{}, err
	}

	next := leader
	next.Generation = m.Generation
	next.Step = m.Step
	next.Manifest = key
	next.EvalDue = m.EvalDue

	now, _, err := ReadHead(ctx, store, m.Job)
	if err != nil && !errors.Is(err, objstore.ErrNotExist) {
		return Head{}, err
	}

	move := func(now Head) (Head, error) {
		if err := next.checkFollows(now); err != nil {
			return now, err
		}

		saved, err := m.alreadySaved(ctx, store, now, key)
		if err != nil {
			return now, err
		}
		if saved {
			return now, nil
		}
		return next, nil
	}

	// Check that HEAD would move before writing anything.
	to, err := move(now)
	if err != nil {
		return now, err
	}
	if to == now {
		return now, nil
	}

	if err := checkStored(ctx, store, m); err != nil {
		return Head{}, err
	}
	if err := objstore.PutOnce(ctx, store, key, b); err != nil {
		return Head{}, err
	}

	moved, err := moveHead(ctx, store, m.Job, move)
	if err != nil {
		return moved, err
	}

	// If m completes the evaluation of the same checkpoint, the previous manifest is obsolete. A failure to
	// remove it is harmless, because it differs only by the missing evaluation.
	sameCheckpoint := path.Dir(now.Manifest) == path.Dir(key)
	if now.EvalDue && moved.Manifest == key && sameCheckpoint {
		_ = store.Remove(ctx, now.Manifest)
	}
	return moved, nil
}

// alreadySaved reports whether HEAD names m already, or the same state in another manifest
// (saved before a ledger was lost). It returns false if m adds an evaluation that the stored manifest
// lacks. A different state at the same step is an error, because the same job gives the same bits.
func (m Manifest) alreadySaved(ctx context.Context, store objstore.Store, now Head, key string) (bool, error) {
	if now.Manifest == "" || now.Generation != m.Generation || now.Step != m.Step {
		return false, nil
	}
	if now.Manifest == key {
		return true, nil
	}

	other, err := readManifest(ctx, store, now.Manifest)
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

// checkFollows returns an error if h must not replace now.
func (h Head) checkFollows(now Head) error {
	olderLeader := cmp.Or(cmp.Compare(h.Incarnation, now.Incarnation), cmp.Compare(h.Term, now.Term)) < 0
	olderCheckpoint := cmp.Or(cmp.Compare(h.Generation, now.Generation), cmp.Compare(h.Step, now.Step)) < 0

	switch {
	case now.IsClaimedByOther(h.Ledger) || olderLeader:
		return fmt.Errorf("move HEAD from %v to %v: %w", now, h, ErrDeposed)
	case olderCheckpoint:
		return fmt.Errorf("move HEAD from %v to %v: %w", now, h, ErrOutdated)
	}
	return nil
}
