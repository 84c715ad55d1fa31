package train

import (
	"bytes"
	"testing"

	"carillon/allreduce"
	"carillon/job"
)

func TestDirectiveRoundTrip(t *testing.T) {
	for _, d := range []directive{
		{},
		{Algorithm: allreduce.Ring, Save: true},
		{Algorithm: allreduce.TwoShot},
		{Algorithm: allreduce.FanOut, Save: true, Switch: job.RosterNumber{Incarnation: 7, Count: 1 << 30}},
	} {
		got, err := parseDirective(d.encode())
		if err != nil || got != d {
			t.Errorf("%+v came back as %+v, %v", d, got, err)
		}
	}
}

// The encoding must not change, because members may run different builds.
func TestDirectiveKeepsItsBytes(t *testing.T) {
	d := directive{Algorithm: allreduce.Ring, Save: true, Switch: job.RosterNumber{Incarnation: 2, Count: 0x0304}}
	want := []byte{1, byte(allreduce.Ring), 1, 2, 0, 0, 0, 4, 3, 0, 0}
	if got := d.encode(); !bytes.Equal(got, want) {
		t.Errorf("%+v is encoded as % x, want % x", d, got, want)
	}
}

func TestUnknownDirectivesAreRefused(t *testing.T) {
	good := directive{Algorithm: allreduce.Ring}.encode()
	for name, b := range map[string][]byte{
		"nothing":         nil,
		"cut short":       good[:len(good)-1],
		"longer":          append(bytes.Clone(good), 0),
		"another version": append([]byte{2}, good[1:]...),
		"unknown flag":    {1, 1, 4, 0, 0, 0, 0, 0, 0, 0, 0},
	} {
		if d, err := parseDirective(b); err == nil {
			t.Errorf("%s: got %+v and no error", name, d)
		}
	}
}

func FuzzDirective(f *testing.F) {
	f.Add(directive{Algorithm: allreduce.Ring, Save: true}.encode())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if d, err := parseDirective(b); err == nil && !bytes.Equal(d.encode(), b) {
			t.Errorf("% x is parsed as %+v, which is encoded as % x", b, d, d.encode())
		}
	})
}

func FuzzSlice(f *testing.F) {
	from := State{W: make([]float32, 3), M: make([]float32, 3), V: make([]float32, 3), Updates: 2}
	f.Add(uint64(4), from.encodeSlice(0, 3))
	f.Add(uint64(0), []byte{1, 2})
	f.Fuzz(func(t *testing.T, step uint64, b []byte) {
		p := newPartialState(State{W: make([]float32, 3), M: make([]float32, 3), V: make([]float32, 3)}, 3)
		if err := p.add(0, proof{step: step}, b); err != nil {
			return
		}
		if back := p.encodeSlice(0, 3); !bytes.Equal(back, b) || p.Step != step {
			t.Errorf("% x of step %d is decoded to a state of step %d that is encoded as % x", b, step, p.Step, back)
		}
	})
}
