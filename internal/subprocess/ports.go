package subprocess

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
)

// ReservePorts stays below the ephemeral ports (Linux: from 32768, others: from 49152):
// an outgoing connection could take one of those before the child listens on it.
const (
	lowestPort  = 10000
	highestPort = 32000
)

// Ports are TCP ports on 127.0.0.1 that ReservePorts gives to nobody else, in any process, until they are released.
//
// A port looks free until a child listens on it, and again while that child is restarted. So its owner holds the UDP port with the
// same number, which does not hinder the child, and which the system releases if the owner is killed.
type Ports struct {
	Addrs []string
	held  []net.PacketConn
}

// ReservePorts returns n consecutive free ports.
func ReservePorts(n int) (*Ports, error) {
	var errs []error
	for range 100 {
		p, err := reserveFrom(randomPort(), n)
		if err == nil {
			return p, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("find %d consecutive free ports: %w", n, errors.Join(errs[:3]...))
}

func randomPort() int {
	var b [4]byte
	rand.Read(b[:]) // Read never fails.
	return lowestPort + int(binary.LittleEndian.Uint32(b[:])%(highestPort-lowestPort))
}

func reserveFrom(first, n int) (*Ports, error) {
	p := &Ports{}
	for i := range n {
		if err := p.add(net.JoinHostPort("127.0.0.1", strconv.Itoa(first+i))); err != nil {
			p.Release()
			return nil, err
		}
	}
	return p, nil
}

func (p *Ports) add(addr string) error {
	held, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	p.Addrs = append(p.Addrs, addr)
	p.held = append(p.held, held)

	// Another program may have the TCP port. This comes second, so that it never takes a port from its owner, however briefly.
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// Release lets others reserve the ports.
func (p *Ports) Release() {
	for _, held := range p.held {
		held.Close()
	}
}
