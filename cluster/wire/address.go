package wire

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// The default ports.
const (
	HubPort  = 7400 // a coordinator's port for nodes, users and other coordinators
	RaftPort = 7401 // a coordinator's port for Raft, always its NATS port + 1
	NodePort = 7402 // a node's port for other nodes; a second node on the same machine uses 7403, and so on
)

// hubAddress returns "host:port", with HubPort if s has no port.
func hubAddress(s string) (string, error) {
	s = strings.TrimPrefix(strings.TrimSpace(s), "nats://")
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		host = strings.Trim(s, "[]")
		port = strconv.Itoa(HubPort)
	}

	n, err := strconv.ParseUint(port, 10, 16)
	validPort := err == nil && n != 0
	validHost := host != "" && !strings.ContainsAny(host, "/ @")
	if !validHost || !validPort {
		return "", fmt.Errorf("coordinator address %q: expected a host, or host:port", s)
	}
	return net.JoinHostPort(host, port), nil
}

// HubURLs returns the URLs for a comma-separated list of coordinator addresses.
func HubURLs(list string) (urls []string, err error) {
	for s := range strings.SplitSeq(list, ",") {
		addr, err := hubAddress(s)
		if err != nil {
			return nil, err
		}
		urls = append(urls, "nats://"+addr)
	}
	return urls, nil
}

// OffsetPort returns addr with its port raised by d.
func OffsetPort(addr string, d int) (string, error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}

	port, err := strconv.Atoi(text)
	valid := err == nil && port+d >= 1 && port+d <= 65535
	if !valid {
		return "", fmt.Errorf("address %q: its port and port%+d must both be from 1 to 65535", addr, d)
	}
	return net.JoinHostPort(host, strconv.Itoa(port+d)), nil
}
