package ssh

import (
	"errors"
	"strings"
	"testing"
	"time"

	"carillon/cluster/daemon"
)

var second = daemon.Instance{Series: "s", Number: 2}

// stateOf returns a cluster whose first hosts are coordinators. Each word says what the latest visit to a host has found.
func stateOf(coordinators int, words string) *state {
	s := &state{Instance: second}
	for i, word := range strings.Fields(words) {
		h := Host{Name: string(rune('a' + i))}
		m := &hostState{Host: h, line: &h, Machine: h.Name, Started: second.Number, visitedAt: time.Now(), isInstalled: true}
		m.status = daemon.Status{Running: true, Instance: second, HasHeard: true}

		switch word {
		case "unreachable":
			m.err = errors.New("timeout")
		case "rebooted":
			m.status = daemon.Status{}
		case "alone":
			m.status.Silence = leaderTimeout
		case "stuck":
			m.status.Silence = quorumTimeout
		case "new":
			m.status.HasHeard = false
		case "outdated":
			m.status.Instance.Number = 1
			m.Started = 1
		case "notified":
			m.status.Leaving = true
		case "left":
			m.status.Leaving = true
			m.status.Silence = leaderTimeout
		case "removed":
			m.line = nil
		case "failed":
			m.avoidedUntil = time.Now().Add(avoidTime)
		case "stable":
			h.Role = CoordinatorOnly
			m.Host = h
			m.failure = "it has restarted"
		}

		s.Hosts = append(s.Hosts, m)
		if i < coordinators {
			s.Coordinators = append(s.Coordinators, voter{Machine: m.Machine})
		}
	}
	return s
}

func TestCoordinatorsAreReplacedOnlyOnTheWordOfTheHosts(t *testing.T) {
	for _, tt := range []struct {
		name         string
		coordinators int
		hosts        string
		want         bool
	}{
		{"the laptop is offline", 1, "unreachable unreachable", false},
		{"the laptop reaches a host that has a leader", 1, "unreachable healthy", false},
		{"and one that is cut off", 1, "unreachable healthy alone", false},
		{"a new host has had no time to listen", 1, "unreachable new", false},
		{"it is no witness of a leader either", 1, "unreachable new alone", true},
		{"nor is a host of earlier coordinators", 1, "unreachable outdated alone", true},
		{"a host that has left no longer listens", 1, "unreachable left", false},
		{"the only coordinator is gone", 1, "unreachable alone", true},
		{"a reboot leaves no doubt", 1, "rebooted healthy", true},
		{"one of three is no majority", 3, "rebooted healthy healthy", false},
		{"two of three are gone", 3, "unreachable unreachable alone", true},
		{"a running majority gets time for its election", 3, "unreachable alone alone", false},
		{"but not forever", 3, "unreachable stuck stuck", true},
	} {
		if got := hasLostMajority(stateOf(tt.coordinators, tt.hosts)); got != tt.want {
			t.Errorf("%s: %v; want %v", tt.name, got, tt.want)
		}
	}
}

func TestAJobMovesOnlyIfDeparturesWouldEndTheMajority(t *testing.T) {
	for _, tt := range []struct {
		coordinators int
		hosts        string
		want         bool
	}{
		{1, "healthy notified", false},
		{1, "notified healthy", true},
		{1, "removed healthy", true},
		{3, "notified healthy healthy", false},
		{3, "notified removed healthy", true},
		{3, "unreachable notified healthy healthy", true},
	} {
		if got := willLoseMajority(stateOf(tt.coordinators, tt.hosts), (*hostState).isReachable); got != tt.want {
			t.Errorf("%d coordinators among %s: %v; want %v", tt.coordinators, tt.hosts, got, tt.want)
		}
	}
}

func TestAStableHostTakesOverOnce(t *testing.T) {
	for hosts, want := range map[string]bool{"healthy healthy": false, "healthy stable": true, "stable stable": false} {
		if got := hasBetterCoordinators(stateOf(1, hosts), time.Now()); got != want {
			t.Errorf("%s: %v; want %v", hosts, got, want)
		}
	}

	s := stateOf(1, "healthy stable")
	s.Hosts[1].avoidedUntil = time.Now().Add(avoidTime)
	if hasBetterCoordinators(s, time.Now()) {
		t.Error("a host whose coordinator has never answered is tried again at once")
	}
}

func TestChooseCoordinators(t *testing.T) {
	for hosts, want := range map[string]string{
		"healthy healthy":                          "a",
		"unreachable healthy alone rebooted alone": "bcd",
		"notified removed healthy healthy":         "c",
		"healthy healthy healthy stable":           "d",
		"failed healthy":                           "b",
		"failed":                                   "a",
		"unreachable notified":                     "",
	} {
		got := ""
		for _, m := range chooseCoordinators(stateOf(0, hosts).Hosts, time.Now()) {
			got += m.Machine
		}
		if got != want {
			t.Errorf("%s: %q; want %q", hosts, got, want)
		}
	}
}
