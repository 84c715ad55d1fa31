package subprocess

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// FreePorts stays below the ephemeral ports (Linux: from 32768, others: from 49152):
// an outgoing connection could take one of those before the child listens on it.
const (
	lowestPort  = 10000
	highestPort = 32000
)

// FreePorts returns the addresses of n consecutive free ports on 127.0.0.1.
func FreePorts(n int) ([]string, error) {
	var errs []error
	for range 100 {
		addrs, err := freePortsFrom(nextPorts(n), n)
		if err == nil {
			return addrs, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("find %d consecutive free ports: %w", n, errors.Join(errs[:3]...))
}

// nextPorts returns the first of the next n ports to try. It cycles through the whole range before it repeats a
// port, because a port that was just given to a child still looks free until the child listens on it. The cycle
// begins at a random port, so that two processes that search at the same time rarely collide.
func nextPorts(n int) int {
	taken := portsTaken.Add(uint64(n)) - uint64(n)
	return lowestPort + int((portOffset()+taken)%(highestPort-lowestPort))
}

var (
	portsTaken atomic.Uint64
	portOffset = sync.OnceValue(func() uint64 {
		var b [4]byte
		rand.Read(b[:]) // Read never fails.
		return uint64(binary.LittleEndian.Uint32(b[:]))
	})
)

func freePortsFrom(first, n int) (addrs []string, err error) {
	for i := range n {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(first+i))
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, addr)
	}
	return addrs, nil
}
