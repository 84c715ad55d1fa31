package wire

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// refusals counts and logs refused connections and messages. Each kind is logged at most once in
// refusalLogInterval, so that nobody can fill the disk.
type refusals struct {
	log   *slog.Logger
	total atomic.Uint64

	mu    sync.Mutex // guards kinds
	kinds map[string]*refusal
}

// refusal is the logging state of one kind of refusal.
type refusal struct {
	count  uint64 // refusals since the last log line
	logged time.Time
}

const refusalLogInterval = time.Minute

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, kinds: map[string]*refusal{}}
}

// add counts and logs a refusal. kind is a constant description of the refusal, and sender is who was refused.
func (r *refusals) add(kind string, sender any) {
	r.total.Add(1)
	r.warn("refused: "+kind, sender)
}

// warn logs a warning at the limited rate, without adding it to the total.
func (r *refusals) warn(kind string, sender any) {
	r.mu.Lock()
	defer r.mu.Unlock()

	k := r.kinds[kind]
	if k == nil {
		k = &refusal{}
		r.kinds[kind] = k
	}

	k.count++
	if now := time.Now(); now.Sub(k.logged) >= refusalLogInterval {
		r.log.Warn(kind, "from", sender, "times", k.count)
		k.count = 0
		k.logged = now
	}
}
