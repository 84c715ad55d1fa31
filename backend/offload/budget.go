package offload

// budget limits the bytes in use on a device. It shrinks when an allocation fails. The cause, such as another
// process, may be temporary, so the budget then grows back in small steps. The interval between the steps is
// counted in program executions, and doubles with each failure (exponential backoff).
type budget struct {
	bytes       int64 // the current budget; 0 means no limit
	limit       int64 // the initial budget, to which it grows back; 0 means no limit
	backoff     int   // number of programs between two increases
	sinceChange int   // number of programs run since the budget last changed
}

const (
	firstBackoff = 256 // about as many program executions as a few lanes need
	maxBackoff   = 1 << 24

	// unlimitedBytes exceeds the memory of any device. Without a limit, a lowered budget would grow forever, so it is
	// reset to 0 (no limit) once it passes this size.
	unlimitedBytes = 1 << 50
)

// lower sets the budget to 7/8 of the bytes that were in use when an allocation failed.
func (b *budget) lower(used int64) {
	b.bytes = max(1, used-used/8)
	b.sinceChange = 0
	b.backoff = min(max(firstBackoff, 2*b.backoff), maxBackoff)
}

// ran counts a finished program, and raises a lowered budget once the backoff has passed.
func (b *budget) ran() {
	b.sinceChange++
	if b.bytes == b.limit || b.sinceChange < b.backoff {
		return
	}

	b.bytes += b.bytes/16 + 1
	b.sinceChange = 0

	exceedsLimit := b.limit > 0 && b.bytes > b.limit
	if exceedsLimit || b.bytes > unlimitedBytes {
		b.bytes = b.limit
	}
}
