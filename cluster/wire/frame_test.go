package wire

import (
	"bytes"
	"encoding/hex"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/job"
)

var example = trailer{
	job:      0x0102030405060708,
	roster:   job.RosterNumber{Incarnation: 1, Count: 7},
	op:       op{step: 1200, round: 2},
	hop:      allreduce.Hop{Phase: allreduce.PhaseGather, N: 3},
	piece:    4,
	pieces:   5,
	source:   6,
	sequence: 99,
}

// Other programs rely on a frame's bytes.
func TestFrameBytes(t *testing.T) {
	const want = "64617461" + // "data"
		"0807060504030201" + "0100000007000000" + "b004000000000000" + "02000000" + "04000000" + "05000000" +
		"0600" + "0300" + "6300000000000000" + "03" + "0000000000" + "0c00" + "43524c4e"
	got := hex.EncodeToString(example.appendTo([]byte("data")))
	if got[:len(got)-8] != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestFrameRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, frameData} {
		data := bytes.Repeat([]byte{7}, n)
		f, err := parseFrame(example.appendTo(bytes.Clone(data)))
		if err != nil || f.trailer != example || !bytes.Equal(f.data, data) {
			t.Errorf("%d bytes: got %+v, %v", n, f.trailer, err)
		}
	}
}

func TestEveryFlippedBitIsNoticed(t *testing.T) {
	whole := example.appendTo([]byte("data"))
	for i := range len(whole) * 8 {
		b := bytes.Clone(whole)
		b[i/8] ^= 1 << (i % 8)
		if _, err := parseFrame(b); err == nil {
			t.Errorf("bit %d can be flipped", i)
		}
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(example.appendTo([]byte("data")))
	f.Add(example.appendTo(nil)[1:])
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := parseFrame(bytes.Clone(b)); err == nil && !bytes.Equal(got.appendTo(bytes.Clone(got.data)), b) {
			t.Errorf("%x comes back as another frame", b)
		}
	})
}

// Any sequence of frames gives an error or a message of the right size, and never a panic.
func FuzzMessage(f *testing.F) {
	f.Add([]byte{0, 2, 1, 2})
	f.Fuzz(func(t *testing.T, script []byte) {
		var msg message
		for ; len(script) >= 2; script = script[2:] {
			piece := uint32(script[0])
			pieces := uint32(script[1])
			if piece >= pieces {
				continue
			}
			size := frameData
			if piece+1 == pieces {
				size = 3
			}
			if err := msg.add(frame{trailer{piece: piece, pieces: pieces}, "", make([]byte, size)}, anySize); err != nil {
				return
			}
		}

		if msg.pieces > 0 && !msg.missing && len(msg.data) != (msg.pieces-1)*frameData+3 {
			t.Errorf("a message of %d pieces has %d bytes", msg.pieces, len(msg.data))
		}
	})
}

func TestWindow(t *testing.T) {
	for _, tt := range []struct {
		bytesPerSecond float64
		rtt            time.Duration
		want           uint64
	}{
		{1e9, 100 * time.Microsecond, minWindow},   // loopback
		{12.5e6, 40 * time.Millisecond, 2_000_000}, // 100 Mbit/s across a continent
		{1.25e9, 40 * time.Millisecond, maxWindow}, // 10 Gbit/s across a continent
		{0, time.Second, minWindow}, {1e9, 0, minWindow},
	} {
		if got := window(tt.bytesPerSecond, tt.rtt, minWindow); got != tt.want {
			t.Errorf("window(%g, %v) = %d, want %d", tt.bytesPerSecond, tt.rtt, got, tt.want)
		}
	}
}
