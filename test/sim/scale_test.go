package sim

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/node"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/roster"
)

// scale makes the toy's transfers take as long as those of a real model. The state counts as 12 bytes per
// parameter, and a gradient sum as 1 byte. The members' all-reduce and update add no time to that of their lanes.
type scale struct {
	parameters float64
	rate       float64 // each machine's bandwidth to its peers and the store, in bytes per second
}

// tenGbit is the payload of a link of 10 Gbit/s, in bytes per second.
const tenGbit = 1.15e9

var eightBillion = scale{parameters: 8e9, rate: tenGbit}

func (s scale) sumTime() time.Duration {
	return time.Duration(s.parameters / s.rate * float64(time.Second))
}

func (s scale) stateTime() time.Duration { return 12 * s.sumTime() }

// applyTime returns the time to apply a fetched sum. It is a second for 8 billion parameters, which assumes a
// host with many cores.
func (s scale) applyTime() time.Duration {
	return time.Duration(s.parameters / 8e9 * float64(time.Second))
}

// scaledJob is the full fine-tuning of a real model, on machines with one device each.
type scaledJob struct {
	scale
	lanes    int
	laneTime time.Duration
	startup  time.Duration // time from the start of a machine until it can fetch the state
	nodes    int           // number of nodes that start together
}

// saveInterval is the default of save_minutes.
const saveInterval = 10 * time.Minute

// simulate submits the job to a cluster without machines, and runs the script. It changes a global variable, so
// the test must not be parallel.
func (j scaledJob) simulate(t *testing.T, script func(*world)) {
	t.Helper()
	if testtool.Raced {
		t.Skip("too slow with the race detector")
	}

	defer func(before int64) { checkpoint.ChunkSize = before }(checkpoint.ChunkSize)
	checkpoint.ChunkSize = 32 // 226 chunks

	s := setup{latency: time.Millisecond, pace: j.laneTime, prepare: j.startup, scale: &j.scale}
	simulate(t, s, func(w *world) {
		endless := &toyJob{keys: fmt.Sprintf("method: full\nmax_steps: 1000000\neval_steps: 0\nlanes: %d\n", j.lanes), data: largeShard}
		w.mustSubmit("a", endless,
			fmt.Sprintf("nodes: %d\nmin_nodes: 1\nsave_steps: 0\nsave_minutes: %g\n", j.nodes, saveInterval.Minutes()))
		script(w)
	})
}

// slowDown gives a node a link of the scale's rate.
func (s scale) slowDown(env *node.Env) {
	link := &sharedLink{}
	env.Links = scaledLinks{Links: env.Links, scale: s, link: link}

	open := env.OpenStore
	env.OpenStore = func(ctx context.Context, url string) (objstore.Store, error) {
		store, err := open(ctx, url)
		return scaledStore{Store: store, scale: s, link: link}, err
	}
}

// sharedLink carries one transfer after the other.
type sharedLink struct {
	mu   sync.Mutex
	free time.Time // when it has carried all transfers so far
}

// carry waits for the earlier transfers, and then for a transfer that takes d.
func (l *sharedLink) carry(ctx context.Context, d time.Duration) {
	l.mu.Lock()
	l.free = later(l.free, time.Now()).Add(d)
	left := time.Until(l.free)
	l.mu.Unlock()

	sleep(ctx, left)
}

// scaledLinks delays the answers that carry a slice of the state or a gradient sum.
type scaledLinks struct {
	node.Links
	scale scale
	link  *sharedLink
}

// emptyAnswer is the size in bytes of an answer that carries neither a sum nor a slice of the state.
const emptyAnswer = 81

func (l scaledLinks) Request(ctx context.Context, to roster.Member, verb string, payload []byte) ([]byte, error) {
	answer, err := l.Links.Request(ctx, to, verb, payload)
	if len(answer) <= emptyAnswer {
		return answer, err
	}

	switch verb {
	case "state":
		l.link.carry(ctx, l.scale.stateTime()/modelSize)
	case "sum":
		l.link.carry(ctx, l.scale.sumTime())

		// Ask again, because a real sum has many chunks, and the member must keep it until the last one is sent.
		return l.Links.Request(ctx, to, verb, payload)
	}
	return answer, ctx.Err()
}

// scaledStore delays the reads and writes of checkpoint chunks.
type scaledStore struct {
	objstore.Store
	scale scale
	link  *sharedLink
}

// carry waits for the transfer of a chunk. Other objects take no time.
func (s scaledStore) carry(ctx context.Context, key string) {
	if job.IsSHA256(filepath.Base(key)) {
		chunks := len(checkpoint.Ranges(checkpoint.StateSize(modelSize)))
		s.link.carry(ctx, s.scale.stateTime()/time.Duration(chunks))
	}
}

func (s scaledStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	s.carry(ctx, key)
	return s.Store.PutIfAbsent(ctx, key, r, size)
}

func (s scaledStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	s.carry(ctx, key)
	return s.Store.Get(ctx, key, off, n)
}
