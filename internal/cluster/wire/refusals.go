package wire

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// refusals counts what was refused, and logs it, each kind at most once in refusalLogInterval: so
// nobody can fill the disk.
type refusals struct {
	log   *slog.Logger
	total atomic.Uint64

	mu    sync.Mutex // guards kinds
	kinds map[string]*refusal
}

// refusal is a kind of refusals.
type refusal struct {
	count  uint64 // since it was logged
	logged time.Time
}

const refusalLogInterval = time.Minute

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, kinds: map[string]*refusal{}}
}

// add counts a refusal. what is its kind, one of a few; from says who was refused last.
func (r *refusals) add(what string, from any) {
	r.total.Add(1)
	r.warn("refused: "+what, from)
}

// warn only logs.
func (r *refusals) warn(what string, from any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.kinds[what]
	if k == nil {
		k = &refusal{}
		r.kinds[what] = k
	}
	k.count++
	if now := time.Now(); now.Sub(k.logged) >= refusalLogInterval {
		r.log.Warn(what, "from", from, "times", k.count)
		k.count = 0
		k.logged = now
	}
}
