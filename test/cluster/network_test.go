package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"
)

// network carries the packets between simulated machines. Unlike the kernel's netem, which many
// kernels lack, it can treat each direction between two machines differently.
type network struct {
	mu    sync.Mutex
	ports map[byte]*os.File // TUN devices, by the last byte of the machine's address
	links map[[2]byte]link  // links by sender and receiver; a link without an entry is perfect
	pipes map[[2]byte]*pipe // queues of slow links; they outlast the fault, so that packets stay in order
	sent  map[[2]byte]int   // bytes by sender and receiver, with the headers of IP and TCP
	done  chan struct{}
}

// link describes the quality of the connection from one machine to another.
type link struct {
	cut         bool
	loss        float64 // probability that a packet is lost
	delay       time.Duration
	bytesPerSec float64       // bandwidth; 0 means no limit
	queue       time.Duration // how long packets may wait for the link; 0 means queueTime
}

// deepQueue is a link of 10 Mbit/s whose router buffers a second of traffic.
var deepQueue = link{bytesPerSec: 10e6 / 8, queue: time.Second}

// packetSize is the network's MTU. Large packets cost this process less time.
const packetSize = 9000

func newNetwork(t *testing.T) *network {
	n := &network{
		ports: map[byte]*os.File{},
		links: map[[2]byte]link{},
		pipes: map[[2]byte]*pipe{},
		sent:  map[[2]byte]int{},
		done:  make(chan struct{}),
	}
	t.Cleanup(n.close)
	return n
}

func (n *network) close() {
	n.mu.Lock()
	defer n.mu.Unlock()

	close(n.done)
	for _, f := range n.ports {
		f.Close()
	}
}

// connect gives a namespace an address in the network. An empty namespace means that of this process.
func (n *network) connect(namespace, device string, address byte) error {
	f, err := openTUN(namespace, device)
	if err != nil {
		return err
	}

	in := func(args ...string) []string {
		if namespace != "" {
			return append([]string{"-n", namespace}, args...)
		}
		return args
	}
	for _, args := range [][]string{
		in("addr", "add", fmt.Sprintf("%s%d/24", subnet, address), "dev", device),
		in("link", "set", device, "mtu", fmt.Sprint(packetSize), "txqueuelen", "2000", "up"),
		in("route", "replace", subnet+"0/24", "dev", device, "congctl", "cubic"), // as in most distributions
	} {
		if err := ip(args...); err != nil {
			f.Close()
			return err
		}
	}

	n.mu.Lock()
	n.ports[address] = f
	n.mu.Unlock()

	go n.forward(address, f)
	return nil
}

// forward carries a machine's packets to their destinations until the network is closed.
func (n *network) forward(from byte, f *os.File) {
	for {
		packet := make([]byte, packetSize)
		size, err := f.Read(packet)
		if err != nil {
			return
		}

		// An IPv4 header begins with the version, and its first 20 bytes end with the destination address
		// (RFC 791, section 3.1).
		if size < 20 || packet[0]>>4 != 4 {
			continue
		}
		n.carry([2]byte{from, packet[19]}, packet[:size])
	}
}

// carry drops, delays or delivers a packet. way holds its sender and its receiver.
func (n *network) carry(way [2]byte, packet []byte) {
	n.mu.Lock()
	n.sent[way] += len(packet)
	if card := [2]byte{anyone, way[1]}; n.pipes[card] != nil {
		way = card
	}
	l := n.links[way]
	to := n.ports[way[1]]
	slow := n.pipes[way]
	n.mu.Unlock()

	switch {
	case to == nil || l.cut || rand.Float64() < l.loss:
		// The packet is lost.
	case slow != nil:
		slow.send(packet, l)
	default:
		_, _ = to.Write(packet)
	}
}

// set changes the link from one machine to another.
func (n *network) set(from, to host, l link) {
	n.mu.Lock()
	defer n.mu.Unlock()

	way := [2]byte{from.address(), to.address()}
	n.links[way] = l
	if isSlow := l.delay > 0 || l.bytesPerSec > 0; isSlow && n.pipes[way] == nil {
		n.pipes[way] = newPipe(n.ports[way[1]], n.done)
	}
}

func (n *network) bytesSent(from, to host) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent[[2]byte{from.address(), to.address()}]
}

// renumber gives a running host another address, as DHCP may.
func (n *network) renumber(h host, address byte) error {
	n.mu.Lock()
	n.ports[address] = n.ports[h.address()]
	n.mu.Unlock()

	return errors.Join(h.configure("addr flush dev eth0"), h.configure(fmt.Sprintf("addr add %s%d/24 dev eth0", subnet, address)))
}

// anyone is the sender address of a link that all senders share.
const anyone = 0

// limitCard limits what a machine receives from all others together, like a network card.
func (n *network) limitCard(h host, l link) {
	n.set(host{ip: subnet + "0"}, h, l)
}

// pipe delivers the packets of a slow link, in order.
type pipe struct {
	mu    sync.Mutex
	free  time.Time // when the link has sent all packets so far
	queue chan delayed
}

type delayed struct {
	packet []byte
	due    time.Time
}

// queueTime is how long packets wait for a slow link before it drops the next ones.
const queueTime = 100 * time.Millisecond

func newPipe(to *os.File, done chan struct{}) *pipe {
	p := &pipe{queue: make(chan delayed, 4096)}
	go p.deliver(to, done)
	return p
}

// deliver writes each packet when it is due, until the network is closed.
func (p *pipe) deliver(to *os.File, done chan struct{}) {
	for {
		select {
		case d := <-p.queue:
			select {
			case <-time.After(time.Until(d.due)):
				_, _ = to.Write(d.packet)
			case <-done:
				return
			}
		case <-done:
			return
		}
	}
}

func (p *pipe) send(packet []byte, l link) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	if p.free.Before(now) {
		p.free = now
	}
	if p.free.Sub(now) > cmp.Or(l.queue, queueTime) {
		return
	}

	if l.bytesPerSec > 0 {
		p.free = p.free.Add(time.Duration(float64(len(packet)) / l.bytesPerSec * float64(time.Second)))
	}

	select {
	case p.queue <- delayed{packet: packet, due: p.free.Add(l.delay)}:
	default:
		// The queue is full, so the packet is lost.
	}
}
