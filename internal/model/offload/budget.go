package offload

// budget limits the bytes in use on a device. It shrinks when an allocation fails. The cause, such as another
// process, may be temporary, so the budget grows again after a number of programs that doubles with each failure.
type budget struct {
	bytes       int64 // the current budget; 0 means no limit
	limit       int64 // the largest budget; 0 means no limit
	backoff     int   // number of programs between two increases
	sinceChange int   // programs since the last change
}

// firstBackoff is the backoff after the first failure. A few lanes run about that many programs.
const firstBackoff = 256

// lower shrinks the budget after an allocation has failed with that many bytes in use.
func (b *budget) lower(used int64) {
	b.bytes = max(1, used-used/8)
	b.sinceChange = 0
	b.backoff = min(max(firstBackoff, 2*b.backoff), 1<<24)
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
	if exceedsLimit || b.bytes > 1<<50 {
		b.bytes = b.limit
	}
}
