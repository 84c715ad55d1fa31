package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/allreduce/ringtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
)

func TestExchangeDeliversEveryMessageToItsRank(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 2, 4} {
		for _, size := range []int{0, 300, frameData, frameData + 1, 2*minWindow + 1} {
			if n > 2 && size > minWindow {
				continue // Two nodes are enough to test windows.
			}
			t.Run(fmt.Sprintf("%d nodes %d bytes", n, size), func(t *testing.T) {
				links, peers := openNodes(t, n)
				meshes := form(t, links, peers, 1, nil)
				text := func(from, to, step int) []byte {
					return bytes.Repeat([]byte{byte(from), byte(to), byte(step)}, size/3+1)[:size]
				}

				noErrors(t, everyRank(n, func(r int) error {
					for step := range 2 {
						meshes[r].Begin(uint64(step+1), 0)
						out := make([][]byte, n)
						for i := range n {
							out[i] = text(r, i, step)
						}
						in, err := meshes[r].Exchange(testtool.Context(t), hop0, out, append(others(n, r), r), anySize)
						if err != nil {
							return err
						}
						for i := range n {
							if !bytes.Equal(in[i], text(i, r, step)) {
								return fmt.Errorf("step %d: the message from rank %d is not what it sent", step, i)
							}
						}
					}
					return nil
				}))
			})
		}
	}
}

func TestSumIsTheSameOverNATS(t *testing.T) {
	t.Parallel()
	const params, lanes = 40_000, 8
	for _, n := range []int{1, 2, 3} {
		for _, alg := range []allreduce.Algorithm{allreduce.TwoShot, allreduce.Ring, allreduce.FanOut} {
			t.Run(fmt.Sprintf("%d nodes %v", n, alg), func(t *testing.T) {
				links, peers := openNodes(t, n)
				meshes := form(t, links, peers, 1, nil)
				sums := make([][]int32, n)
				exps := make([][]byte, n)
				noErrors(t, everyRank(n, func(r int) (err error) {
					meshes[r].Begin(1, 0)
					sums[r], exps[r], err = sumLanes(testtool.Context(t), meshes[r], alg, params, lanes)
					return err
				}))

				alone := form(t, []*Links{open(t, "alone")}, []Peer{{"alone", ""}}, 1, nil)
				want, wantExps, err := sumLanes(t.Context(), alone[0], alg, params, lanes)
				if err != nil {
					t.Fatal(err)
				}
				for r := range n {
					if !slices.Equal(sums[r], want) || !bytes.Equal(exps[r], wantExps) {
						t.Errorf("rank %d of %d has another sum than one node alone", r, n)
					}
				}
			})
		}
	}
}

// sumLanes sums random gradients of this rank's lanes, as a step does.
func sumLanes(ctx context.Context, m *Mesh, alg allreduce.Algorithm, params, lanes int) ([]int32, []byte, error) {
	q, err := allreduce.NewQuantizer(allreduce.Q8, lanes)
	if err != nil {
		return nil, nil, err
	}

	noise := rng.NewKey(1, rng.ForRounding)
	g := make([]float32, params)
	exps := make([]byte, allreduce.Blocks(params))
	sum := make([]int32, params)
	fill := func(lane int) {
		for i := range g {
			g[i] = float32(noise.Uint32(uint64(i*lanes+lane))>>8)/(1<<24) - 0.5
		}
	}

	for lane := m.Rank(); lane < lanes; lane += m.Size() {
		fill(lane)
		allreduce.MaxExponents(exps, g)
	}
	if _, _, err := allreduce.Agree(ctx, m, exps, allreduce.Counters{}, []byte("directive")); err != nil {
		return nil, nil, err
	}

	var own []allreduce.Lane
	for lane := m.Rank(); lane < lanes; lane += m.Size() {
		fill(lane)
		own = append(own, allreduce.Lane{Gradient: slices.Clone(g), Noise: rng.NewKey(1, rng.ForRounding, 1, uint64(lane))})
	}
	q.SumLanes(sum, exps, own...)
	err = allreduce.Sum(ctx, m, alg, q, sum, exps, noise)
	return sum, exps, err
}

func TestFramesThatComeEarlyAreKept(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	first := form(t, links, peers, 1, nil)
	links[1].Expect(rosterOf(number(2), peers))

	// Rank 0 starts step 7 on roster 2, while rank 1 is still on roster 1.
	ahead, err := links[0].Form(testtool.Context(t), number(2), peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	ahead.Begin(7, 0)
	result := make(chan error, 1)
	go func() {
		_, err := ahead.Exchange(testtool.Context(t), hop0, [][]byte{nil, []byte("early")}, []int{1}, anySize)
		result <- err
	}()
	testtool.Until(t, "the early message", func() bool {
		links[1].mu.Lock()
		defer links[1].mu.Unlock()
		return len(links[1].upcoming) == 1 && len(links[1].upcoming[0].frames) == 1
	})

	first[1].Close()
	m, err := links[1].Form(testtool.Context(t), number(2), peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	m.Begin(7, 0)
	in, err := m.Exchange(testtool.Context(t), hop0, [][]byte{[]byte("late"), nil}, []int{0}, anySize)
	if err != nil || string(in[0]) != "early" {
		t.Fatalf("got %q, %v; want the message that came before the roster was formed", in, err)
	}
	if err := testtool.Receive(t, result); err != nil {
		t.Fatal(err)
	}
}

// A stopped process sends old messages when it continues, seconds later.
func TestOldFramesAreDropped(t *testing.T) {
	t.Parallel()
	good := trailer{job: rng.HashName(string(testJob)), roster: number(2), op: op{5, 1}, hop: hop0, pieces: 1, source: 0}
	for _, tt := range []struct {
		name   string
		change func(*trailer)
		kept   bool
	}{
		{"a good frame", func(*trailer) {}, true},
		{"another job", func(t *trailer) { t.job++ }, false},
		{"an older roster", func(t *trailer) { t.roster = number(1) }, false},
		{"an older incarnation", func(t *trailer) { t.roster = job.RosterNumber{Incarnation: 0, Count: 9} }, false},
		{"an older step", func(t *trailer) { t.op = op{4, 2} }, false},
		{"an older round", func(t *trailer) { t.op = op{5, 0} }, false},
		{"a rank that does not exist", func(t *trailer) { t.source = 2 }, false},
		{"this node's own rank", func(t *trailer) { t.source = 1 }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			links, peers := openNodes(t, 2)
			m := form(t, links, peers, 2, nil)[1]
			m.Begin(5, 1)

			tr := good
			tt.change(&tr)
			before := links[1].dropped.Load()
			links[1].receive("n0", tr.appendTo([]byte("x")))
			if got := links[1].dropped.Load() == before; got != tt.kept {
				t.Errorf("kept: %t, want %t", got, tt.kept)
			}
			if m.channels[0].reason() != nil {
				t.Errorf("the mesh ended: %v", m.channels[0].reason())
			}
		})
	}
}

func TestWrongFramesEndTheMeshAndNameTheirRank(t *testing.T) {
	t.Parallel()
	good := trailer{job: rng.HashName(string(testJob)), roster: number(1), op: op{5, 0}, hop: hop0, pieces: 1, source: 0}
	damagedAt := func(offset int) []byte {
		b := good.appendTo([]byte("data"))
		b[offset] ^= 1
		return b
	}

	afterGap := good
	afterGap.sequence = 1
	firstOfTwo := good
	firstOfTwo.pieces = 2
	ack := good
	ack.hop.Phase = phaseAck

	for _, tt := range []struct {
		name  string
		frame []byte
		want  string
	}{
		{"damaged data", damagedAt(0), "CRC"},
		{"damaged trailer", damagedAt(4 + 28), "CRC"},
		{"a gap", afterGap.appendTo(nil), "frames were lost"},
		{"a short piece", firstOfTwo.appendTo([]byte("data")), "piece 0 of 2"},
		{"a false acknowledgement", ack.appendTo(make([]byte, 7)), ""},
		{"bytes that were never sent", ack.appendTo([]byte{0, 0, 1, 0, 0, 0, 0, 0}), "never sent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			links, peers := openNodes(t, 2)
			m := form(t, links, peers, 1, nil)[1]
			m.Begin(5, 0)

			ctx, cancel := context.WithCancelCause(testtool.Context(t))
			defer cancel(nil)

			result := make(chan error, 1)
			go func() {
				_, err := m.Exchange(ctx, hop0, make([][]byte, 2), []int{0}, anySize)
				result <- err
			}()
			testtool.Until(t, "the exchange waits", func() bool {
				m.channels[0].mu.Lock()
				defer m.channels[0].mu.Unlock()
				return m.channels[0].pending != nil
			})

			links[1].receive("n0", tt.frame)
			if tt.want == "" { // A frame that cannot be parsed is dropped, so the exchange is still waiting.
				cancel(allreduce.ErrStalled)
			}

			err := testtool.Receive(t, result)
			if !slices.Equal(allreduce.Suspects(err), []job.NodeID{"n0"}) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("err = %v; want one that names n0 and %q", err, tt.want)
			}
			if tt.want != "" && errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("err = %v; want it before the deadline", err)
			}
		})
	}
}

func TestADeadlineNamesWhoIsLate(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 3)
	meshes := form(t, links, peers, 1, nil)
	errs := everyRank(2, func(r int) error {
		meshes[r].Begin(1, 0)

		// The deadline always expires, but the other rank's message must arrive before it, even on a busy machine.
		_, err := meshes[r].Exchange(within(t, 2*time.Second), hop0, toOthers(3, r, []byte("x")), others(3, r), anySize)
		return err
	})

	for r, err := range errs {
		if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(allreduce.Suspects(err), []job.NodeID{"n2"}) {
			t.Errorf("rank %d: err = %v; want deadline exceeded that names n2", r, err)
		}
		if _, again := meshes[r].Exchange(testtool.Context(t), hop0, make([][]byte, 3), nil, anySize); again == nil {
			t.Errorf("rank %d: the mesh goes on after a failed exchange", r)
		}
	}
}

// An exchange that is cancelled for lack of progress names the late ranks. Any other cancellation names none.
func TestAStalledExchangeNamesWhoIsLate(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error][]job.NodeID{allreduce.ErrStalled: {"n1"}, errors.New("another roster"): nil} {
		links, peers := openNodes(t, 2)
		mesh := form(t, links, peers, 1, nil)[0]
		mesh.Begin(1, 0)

		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(50*time.Millisecond, func() { cancel(cause) })
		_, err := mesh.Exchange(ctx, hop0, toOthers(2, 0, []byte("x")), others(2, 0), anySize)
		if !errors.Is(err, cause) || !slices.Equal(allreduce.Suspects(err), want) {
			t.Errorf("%v: the error is %v, want one that names %v", cause, err, want)
		}
	}
}

func TestAMessageWithoutAReaderStopsAtItsWindow(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	meshes := form(t, links, peers, 1, nil)
	meshes[0].Begin(1, 0)
	_, err := meshes[0].Exchange(within(t, 100*time.Millisecond), hop0, [][]byte{nil, make([]byte, 16<<20)}, nil, anySize)
	if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(allreduce.Suspects(err), []job.NodeID{"n1"}) {
		t.Errorf("err = %v; want deadline exceeded that names n1", err)
	}

	if sent := meshes[0].BytesSent(); sent > minWindow+frameData+1<<16 {
		t.Errorf("%d bytes are under way, want at most the window of %d", sent, minWindow)
	}
}

func TestCloseIsSticky(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	meshes := form(t, links, peers, 1, nil)

	t.Run("before the exchange", func(t *testing.T) {
		meshes[0].Close()
		meshes[0].Begin(1, 0)
		if _, err := meshes[0].Exchange(testtool.Context(t), hop0, make([][]byte, 2), []int{1}, anySize); !errors.Is(err, errClosed) {
			t.Errorf("err = %v, want closed", err)
		}
	})

	t.Run("during the exchange", func(t *testing.T) {
		result := make(chan error, 1)
		go func() {
			_, err := meshes[1].Exchange(testtool.Context(t), hop0, make([][]byte, 2), []int{0}, anySize)
			result <- err
		}()
		testtool.Until(t, "the exchange waits", func() bool {
			meshes[1].channels[0].mu.Lock()
			defer meshes[1].channels[0].mu.Unlock()
			return meshes[1].channels[0].pending != nil
		})
		meshes[1].Close()
		if err := testtool.Receive(t, result); !errors.Is(err, errClosed) {
			t.Errorf("err = %v, want closed", err)
		}
	})

	t.Run("the next roster is fresh, on the same connections", func(t *testing.T) {
		before := links[0].frameLinks[route{peers[1], 0}]
		next := form(t, links, peers, 2, nil)
		noErrors(t, everyRank(2, func(r int) error {
			_, err := next[r].Exchange(testtool.Context(t), hop0, toOthers(2, r, []byte{}), nil, anySize)
			return err
		}))
		if links[0].frameLinks[route{peers[1], 0}] != before {
			t.Error("there is a new connection")
		}
	})
}

func TestFormRefuses(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	form(t, links, peers, 3, nil)
	stranger := open(t, "stranger")
	for _, tt := range []struct {
		name    string
		number  uint32
		peers   []Peer
		want    string
		suspect []job.NodeID
	}{
		{"the same number", 3, peers, "roster 1.3 is formed already", nil},
		{"an older number", 2, peers, "roster 1.3 is formed already", nil},
		{"a roster without this node", 4, peers[1:], "n0 is not among its 1 members", nil},
		{"nobody at the address", 4, []Peer{peers[0], {"n1", "nats://127.0.0.1:1"}}, "connect to n1", []job.NodeID{"n1"}},
		{"another node at the address", 4, []Peer{peers[0], {"n1", stranger.Addr()}}, "another process listens there", []job.NodeID{"n1"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := links[0].Form(within(t, 2*time.Second), number(tt.number), tt.peers, nil)
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("err = %v, want %q", err, tt.want)
			}
			if got := allreduce.Suspects(err); !slices.Equal(got, tt.suspect) {
				t.Errorf("suspects = %v, want %v", got, tt.suspect)
			}
		})
	}

	if _, err := links[0].Form(testtool.Context(t), number(4), peers, nil); err != nil {
		t.Errorf("the number is refused after failures: %v", err)
	}
}

// A large all-reduce opens a connection for each channel, and a small one only for the first.
func TestALargeSumTakesAllChannels(t *testing.T) {
	t.Parallel()
	meshes := meshesOverTLS(t, 2)
	for step, tt := range []struct{ params, connections int }{
		{40_000, 1},
		{ringtest.Segments(2, allreduce.Channels), allreduce.Channels},
	} {
		sums := make([][]int32, 2)
		noErrors(t, everyRank(2, func(r int) (err error) {
			if err := meshes[r].Connect(t.Context(), allreduce.ChannelsFor(tt.params, 2)); err != nil {
				return err
			}
			if got := len(meshes[r].links.frameLinks); got != tt.connections {
				t.Errorf("%d parameters: %d connections before the all-reduce, want %d", tt.params, got, tt.connections)
			}

			meshes[r].Begin(uint64(step+1), 0)
			sums[r], _, err = sumLanes(within(t, time.Minute), meshes[r], allreduce.Auto, tt.params, 2)
			return err
		}))
		if got := len(meshes[0].links.frameLinks); got != tt.connections || !slices.Equal(sums[0], sums[1]) {
			t.Errorf("%d parameters: %d connections, want %d; equal sums: %t",
				tt.params, got, tt.connections, slices.Equal(sums[0], sums[1]))
		}
	}

	if last := meshes[0].channels[allreduce.Channels-1]; last.out[1].sequence == 0 {
		t.Error("nothing was sent on the last channel")
	}

	meshes[0].links.frameLinks[route{meshes[0].peers[1], allreduce.Channels - 1}].dialer.abort()
	_, err := meshes[0].Exchange(within(t, time.Minute), hop0, make([][]byte, 2), []int{1}, anySize)
	if !slices.Equal(allreduce.Suspects(err), []job.NodeID{"n1-a"}) {
		t.Errorf("after the last channel broke: %v; want an error that names n1-a", err)
	}
}
