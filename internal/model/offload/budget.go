package offload

// budget is how many bytes of a device may be in use. It falls when an allocation fails. The cause may pass, such as another
// process, so it rises again after some programs, and waits twice as long after each failure.
type budget struct {
	bytes       int64 // 0: any
	limit       int64 // the most that bytes may be; 0: any
	backoff     int   // programs between two rises
	sinceChange int   // programs since the last change
}

// firstBackoff is the first wait, in programs: as many as a few lanes run.
const firstBackoff = 256

// lower notes that an allocation has failed while that many bytes were in use.
func (b *budget) lower(used int64) {
	b.bytes = max(1, used-used/8)
	b.sinceChange = 0
	b.backoff = min(max(firstBackoff, 2*b.backoff), 1<<24)
}

// ran notes that a program has run.
func (b *budget) ran() {
	b.sinceChange++
	if b.bytes == b.limit || b.sinceChange < b.backoff {
		return
	}
	b.bytes = b.bytes + b.bytes/16 + 1
	b.sinceChange = 0
	if b.limit > 0 && b.bytes > b.limit || b.bytes > 1<<50 {
		b.bytes = b.limit
	}
}
