package subprocess

import (
	"net"
	"slices"
	"testing"
)

// listenOn listens on all ports until the test ends, and returns their numbers.
func listenOn(t *testing.T, p *Ports) (numbers []int) {
	t.Helper()
	for _, addr := range p.Addrs {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		numbers = append(numbers, l.Addr().(*net.TCPAddr).Port)
	}
	return numbers
}

func reserve(t *testing.T, n int) *Ports {
	t.Helper()
	p, err := ReservePorts(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Release)
	return p
}

func TestReservedPortsAreFreeAndConsecutive(t *testing.T) {
	ports := listenOn(t, reserve(t, 3))
	if want := []int{ports[0], ports[0] + 1, ports[0] + 2}; !slices.Equal(ports, want) || ports[2] > highestPort+3 {
		t.Errorf("ports %v, want three consecutive ones below %d", ports, highestPort)
	}
}

func TestAPortInUseIsNotReserved(t *testing.T) {
	p := reserve(t, 1)
	port := listenOn(t, p)[0]
	p.Release()

	if _, err := reserveFrom(port, 1); err == nil {
		t.Errorf("port %d is in use, and was reserved", port)
	}
}

// Nobody listens on the port of a child that is starting, or that has been killed.
func TestAnUnusedPortStaysReservedUntilItsRelease(t *testing.T) {
	p := reserve(t, 2)
	second := p.held[1].LocalAddr().(*net.UDPAddr).Port

	if _, err := reserveFrom(second, 1); err == nil {
		t.Fatalf("port %d was reserved twice", second)
	}

	p.Release()
	again, err := reserveFrom(second, 1)
	if err != nil {
		t.Fatalf("after the release: %v", err)
	}
	again.Release()
}
