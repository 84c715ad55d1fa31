package wire

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"carillon/internal/errcode"
	"carillon/internal/timeouts"
)

// ErrOwnAddress means that this machine cannot detect the address at which others reach it, so the user must set it.
var ErrOwnAddress = errcode.New(errcode.OwnAddress, "the host at which others reach this machine cannot be found")

// coordinatorRoute says how this machine reaches a coordinator.
type coordinatorRoute struct {
	host    string     // the coordinator's name or address, as the user gave it
	source  netip.Addr // this machine's address on the interface that leads there
	isLocal bool       // whether the coordinator runs on this machine
}

// detectAdvertiseHost returns the host at which nodes and coordinators reach this machine. coordinators holds their URLs. It sends
// nothing but DNS queries, and one coordinator whose name resolves is enough.
func detectAdvertiseHost(coordinators []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeouts.Network)
	defer cancel()

	routes := make([]coordinatorRoute, len(coordinators))
	errs := make([]error, len(coordinators))
	var lookups sync.WaitGroup
	for i, url := range coordinators {
		lookups.Go(func() {
			if routes[i], errs[i] = routeTo(ctx, url); errs[i] == nil {
				time.AfterFunc(timeouts.Keepalive, cancel) // The other names may never resolve.
			}
		})
	}
	lookups.Wait()

	host := chooseAdvertiseHost(routes)
	if host == "" {
		return "", fmt.Errorf("%w: %v", ErrOwnAddress, joinErrors(errs))
	}
	return host, nil
}

// chooseAdvertiseHost returns the best host that the routes suggest, or "". The route to an unknown coordinator is the zero value.
func chooseAdvertiseHost(routes []coordinatorRoute) string {
	// Everybody reaches a coordinator's machine by that coordinator's name. On the machine itself, the name may resolve to an address
	// that is useless to others: Debian and Ubuntu map it to 127.0.1.1.
	for _, r := range routes {
		if r.isLocal && !isLoopback(r.host) {
			return r.host
		}
	}

	// The route tells the cluster's network from others, such as Docker's bridge.
	for _, r := range routes {
		if r.source.IsValid() && !r.isLocal {
			return r.source.String()
		}
	}

	// All coordinators are on loopback, so the cluster has only this machine.
	for _, r := range routes {
		if r.isLocal {
			return r.host
		}
	}
	return ""
}

func routeTo(ctx context.Context, url string) (coordinatorRoute, error) {
	host, port, err := net.SplitHostPort(strings.TrimPrefix(url, "nats://"))
	if err != nil {
		return coordinatorRoute{}, err
	}
	addrs, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return coordinatorRoute{}, err
	}

	remote := slices.DeleteFunc(addrs, isOwnIP)
	if len(remote) == 0 {
		return coordinatorRoute{host: host, isLocal: true}, nil
	}

	// Connecting a UDP socket only looks up the route. The resolver has sorted the addresses without a route last.
	c, err := net.Dial("udp", net.JoinHostPort(remote[0], port))
	if err != nil {
		return coordinatorRoute{}, err
	}
	defer c.Close()
	return coordinatorRoute{host: host, source: c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()}, nil
}

// isOwnIP reports whether an IP address is on loopback, or on one of this machine's interfaces.
func isOwnIP(text string) bool {
	withoutZone, _, _ := strings.Cut(text, "%")
	ip := net.ParseIP(withoutZone)
	own, _ := net.InterfaceAddrs() // Without the list, the route still gives an address.

	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// advertiser knows the URL at which others reach a server of this process. It is safe for concurrent use.
type advertiser struct {
	port         string
	coordinators []string // nil unless the host was detected

	mu      sync.Mutex // guards the fields below
	host    string
	checked time.Time
}

// SplitAdvertised splits an advertised address, which is HOST, or HOST:PORT if a port is mapped to another. port is "" in the first case.
func SplitAdvertised(address string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
		if _, err := netip.ParseAddr(host); err != nil && strings.Contains(host, ":") {
			return "", "", fmt.Errorf("advertised address %q: expected HOST or HOST:PORT", address)
		}
		return host, "", nil
	}

	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "", "", fmt.Errorf("advertised address %q: expected a port from 1 to 65535", address)
	}
	return host, port, nil
}

// newAdvertiser uses the given address. Its host and its port default to those on which the server listens. If that is every
// address, it detects the host.
func newAdvertiser(srv *server.Server, address string, coordinators []string) (*advertiser, error) {
	host, port, err := SplitAdvertised(address)
	if err != nil {
		return nil, err
	}

	listen := srv.Addr().(*net.TCPAddr)
	a := &advertiser{host: host, port: cmp.Or(port, strconv.Itoa(listen.Port)), checked: time.Now()}

	switch {
	case host != "":
	case !listen.IP.IsUnspecified():
		a.host = listen.IP.String()
	default:
		a.coordinators = coordinators
		a.host, err = detectAdvertiseHost(coordinators)
	}
	return a, err
}

// url returns the server's URL at once. Now and then it checks in the background that the machine still has a detected address.
func (a *advertiser) url() string {
	a.mu.Lock()
	defer a.mu.Unlock()

	isDetectedIP := a.coordinators != nil && net.ParseIP(a.host) != nil
	if isDetectedIP && time.Since(a.checked) > timeouts.Keepalive {
		a.checked = time.Now()
		go a.replaceIfLost(a.host)
	}
	return "nats://" + net.JoinHostPort(a.host, a.port)
}

func (a *advertiser) replaceIfLost(ip string) {
	if isOwnIP(ip) {
		return
	}

	host, err := detectAdvertiseHost(a.coordinators)
	if err != nil {
		return // The network is down. The next check tries again.
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.host = host
}
